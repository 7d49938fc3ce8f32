"""
The first stage of a claim: which rows come next.

`Finder` remembers lanes and fair keys between claims. A `Search` turns that into the filters of one claim. What is
remembered is only a hint, so a mistake here can delay a job, and cannot lose one or run it twice.
"""
