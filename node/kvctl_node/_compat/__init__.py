"""Backward compatibility: the import hook and the node's old module paths and names."""
