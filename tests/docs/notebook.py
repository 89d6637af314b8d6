"""Runs its argument as a cell in a real Jupyter kernel without ipywidgets. Exits with 1 after any error."""

import os
import sys
import tempfile

from jupyter_client import KernelManager
from jupyter_client.kernelspec import KernelSpecManager


def succeeds(cell: str, folder: str) -> bool:
    errors = []

    def show(message):
        content = message["content"]
        if message["msg_type"] == "stream":
            print(content["text"], end="")
        elif message["msg_type"] == "error":  # also from displaying a result, which does not fail the cell
            errors.append(content)
            print(*content["traceback"], sep="\n")

    manager = KernelManager(
        kernel_spec_manager=KernelSpecManager(kernel_dirs=[]),  # this interpreter, not an installed kernel
        transport="ipc",
        connection_file=f"{folder}/kernel.json",
    )
    manager.start_kernel(extra_arguments=["--InteractiveShell.colors=nocolor"])
    client = manager.client()
    try:
        client.start_channels()
        client.wait_for_ready()
        for code in ("__import__('sys').modules['ipywidgets'] = None", cell):
            client.execute_interactive(code, output_hook=show, allow_stdin=False)
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
    return not errors


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        os.environ["IPYTHONDIR"] = scratch
        sys.exit(0 if succeeds(sys.argv[1], scratch) else 1)
