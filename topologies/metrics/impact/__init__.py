"""What failures did to delivery.

- How far did delivery fall in an outage, and when did it recover? Start at `effects`.
- What did the devices deliver that survived permanent crashes? `survivors`.
- What is the rate since a permanent or repeating fault began? `ongoing`.
- What is each fault of the spec blamed for? `fault_costs`. How did routes go around it? `detours`.
  What did it do to jobs and to the store's leaders? `jobs_and_leaders`.
- Did the run wait for routes to adapt? `route_repair`.
- Where does the delivery chart divide the time? `chart_windows`.
"""
