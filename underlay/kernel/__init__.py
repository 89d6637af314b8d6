"""Thin wrappers of Linux interfaces: namespaces, processes, netlink, TAP devices and timers.

Each module wraps one interface. Start at `system`, which every platform can import.

- What differs between Linux, macOS and Windows? `system`, `sockets`
- How are networks made? `namespace`, `rtnetlink`, `tap`, `mirroring`
- How does Mininet run without root? `user_namespace`
- How does a job give up root? `privileges`, `users`
- How are processes tied to their run, limited and prioritised? `processes`, `cgroups`, `realtime`
- How is a killed process's folder removed? `temporary`
- How is time slowed down? `dilation`, `syn_timeout`
- How is TCP's behaviour changed? `congestion`, `bpf`
- How does a process wait? `reactor`, `timerfd`, `inotify`
- Who owns a connection? `sock_diag`
- How can a program's disk lose power? `disk_image`
- Can a library be preloaded into a program? `executables`
"""
