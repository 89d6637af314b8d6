"""One run on Mininet: builds the network, supervises its processes, applies faults and cleans up.

Start at `fabric`, which starts the `supervisor` and waits for its `messages`.

- How is the network built? `network_builder`, `link_emulators`, `names`
- Who starts and stops a device's processes? `machine`, `assembly`, `nodes_process`, `programs`, `processor`
- When is a program ready, and when does it restart? `service`, `readiness`
- Where do its input and output go? `pipes`, `timed_logs`. `log_search` finds a text there
- How is a fault carried out? `failures`, and `medium` for links
- What feeds the triggers? `trace_follower`, `log_follower`
- Does a fault reach a program, and how? `reach`, `program_faults`, `program_clock`, `sync_delay`
- How does a program lose its unsynced writes? `program_disk`
- Who may write to its folder? `program_access`, `ownership`
- How do users connect to a live network, and how is its owner recognised? `control`, `forwarding`
- How does a device reach a service of the user's? `outward`
- Who starts those relays, and Mininet's command line? `user_access`
- How does a real board join? `spare_interfaces`, `lending`, `board_router`
- How does a run keep time on a busy machine? `priority`
- Which files does a run have, and who removes what it leaves? `layout`, `cleanup`
- Can this machine emulate? `doctor`
"""
