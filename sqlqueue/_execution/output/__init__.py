"""
Stores the output of runs. `_model/runs/run_output.py` decides what that is.

    opening.py   gives a run its output, with that of the job's earlier runs
    writing.py   writes it with a step, a checkpoint or the run's end
    writer.py    writes it meanwhile, for all runs of a process together
    job_logs.py  adds the log records of jobs with `keep_log`
"""
