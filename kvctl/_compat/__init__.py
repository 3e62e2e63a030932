"""Backward compatibility: old module paths and names, and the deprecated `Supervisor`."""
