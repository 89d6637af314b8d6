"""Subclasses of Mininet's network, hosts and links that build large networks quickly.

Start at `net`, which is made of `hosts` and `links`. `upstream` imports Mininet itself.

- Which addresses and routes do devices get? `unnumbered`
- How do programs reach all their neighbours at once? `multicast`
- How does Mininet list and cut the pairs on a channel? `channel_links`
- How does the kernel's TCP follow time dilation? `tcp_timers`
- How is throughput measured? `iperf`
"""
