"""`losh score`: any models on today's labels, in one table. It writes only into scratch/."""
