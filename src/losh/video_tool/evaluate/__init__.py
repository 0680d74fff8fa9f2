"""What stage evaluate adds for the tool's models: box accuracy, outcomes, scores by subject."""
