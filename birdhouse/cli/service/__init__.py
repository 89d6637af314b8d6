"""The commands of a service for real sensors.

- What starts and configures it? `serve`, `cluster`, `device` and `routes`.
- What runs on a camera? `send`.
- Where are `import` and `imports`? `importing`. Where are `export` and `delete`? `stored_data`.
"""
