"""
Every patch to SQLAlchemy: methods that are replaced on its classes or objects, and private methods that are overridden.

Each patch says why no public hook can replace it, and lets calls that are not the queue's pass through.
docs/contributing/patches.md lists them with their tests. Check them all before admitting a new minor version.
"""
