"""Delivery of acknowledged observations: routes, the durable spool, and the destinations.

Start with `spool`, the queue that each destination has. `routing` chooses an observation's spools. A `writer`
takes batches from one spool and gives them to a driver in `destinations`.

- When is a reading acknowledged? Once it is spooled, unless `confirmation` waits for the store.
- How does a retry without a time get the same key at every gateway? `undated`.
- How does a gateway know which state another one heard last? `shared_runs`.
- In which order do one device's entries leave? `device_queue`.
- How is a reading stored among imported and packed ones? `device_write`.
- Which value of a reading is shown, and which does a route's condition see? `reading_values`.
- Where does rejected input go? `dead_letters`, and `dead_letter_table` for the newest of each sender.
- When does an alert report a change, or that it cannot judge? `condition_changes`.
"""
