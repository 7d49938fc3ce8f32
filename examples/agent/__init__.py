"""
A support agent whose answers appear as it writes them: Pydantic AI on steps, server-sent events, an approval and a cancel.
"""
