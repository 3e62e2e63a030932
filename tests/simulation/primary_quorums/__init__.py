"""A search for requests that fallback nodes served although primary replicas could have."""
