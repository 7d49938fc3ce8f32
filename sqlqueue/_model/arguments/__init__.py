"""
Arguments as JSON: codecs chosen by annotation, and the keys that are made of arguments.
"""
