"""
Jobs of everyday shapes, and the first push of a process: `python -m benchmarks.shapes`.
"""
