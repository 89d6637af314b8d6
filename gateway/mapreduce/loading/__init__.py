"""Turns a job's file into a `Job`, and finds out what it needs. Start with `job_loading`.

- How does a job from a notebook become a file? `objects`.
- How do the modules beside it reach a worker? `job_modules` attaches them, and `job_imports` imports them.
- What does it say that it reads? `usage`. Which names does its text have? `job_text`.
- What does it expect of its input? `job_input`.
- Where does its `print` go? `printing`.
"""
