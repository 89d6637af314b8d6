"""Large values (objects), stored outside the log and addressed by the hash of their content."""

from kv.objects.blob_store import BlobStore
from kv.objects.messages import OBJECT_MESSAGES, Fetch, Keep, Kept
from kv.objects.objects import Objects

__all__ = ["OBJECT_MESSAGES", "BlobStore", "Fetch", "Keep", "Kept", "Objects"]
