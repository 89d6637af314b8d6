"""Disaster recovery: backing up a store, restoring it, and founding a group again from one disk.

- How is a backup taken, and what is its format? `backup`, `backup_file`
- Which file may a backup replace? `backup_replacement`
- How is it restored? `restore` into a new store, and `online_restore` into a running one
- How is a group founded again? `refound`, with `migrations` for the slots that have moved
- How are the disks of a stopped store read and written? `offline`
"""
