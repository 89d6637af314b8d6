"""Turns a job's file into a `Job`, and finds out what it needs. Start with `job_loading`.

- How does a job from a notebook become a file? `objects`.
- How do the modules beside it reach a worker? `job_modules` attaches them, and `job_imports` imports them.
- Which fields does it read? `usage`, from the syntax that `job_code` collects.
- What does it expect of its input? `job_input`.
- Where does its `print` go? `printing`.
"""
