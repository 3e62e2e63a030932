"""Human-readable output that several commands share."""
