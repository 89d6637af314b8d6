"""Examines a valid spec before it runs, and reports what can change or spoil its result."""
