"""Candidates: the objects that a sentence may mean, how they are proposed and chosen."""
