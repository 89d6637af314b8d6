"""The Mininet fabric: runs a plan with real namespaces, kernel TCP and UDP, and real programs.

Start reading at `run.fabric`, which starts `run.supervisor`. The supervisor builds the network (`mininet`, on
top of `underlay.kernel`), starts a link emulator (`ether` or `netem`), checks the links (`verify`) and forks
a process for each device (`underlay.hosting`). See docs/failures/emulation.md.
"""
