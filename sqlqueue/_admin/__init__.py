"""
What operators do: reports, failed jobs, pausing, cancelling and copying.
"""
