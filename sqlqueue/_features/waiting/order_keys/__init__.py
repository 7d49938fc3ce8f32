"""
`ordered_by`: the jobs of one key run one at a time, in order.
"""
