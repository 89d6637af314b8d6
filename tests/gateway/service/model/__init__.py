"""A model-based test of `birdhouse serve`: what was acknowledged can be read, and nothing else.

| File | Job |
|---|---|
| `model.py` | Says what the service may hold. It does no I/O and imports nothing of Birdhouse |
| `operations.py` | What senders and owners do, and what goes wrong. Add new operations there |
| `driver.py` | Applies each action to both the service and the model, and compares them |
| `messages.py` | Makes random input |
| `cluster.py`, `clients.py` | Run three machines, and talk to them |

A seed fixes the operations and their input, but not the timing of the processes.
"""
