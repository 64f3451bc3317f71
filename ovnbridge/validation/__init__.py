"""Admission: whether an object that somebody is about to write is one that the controller can carry out.

There is no second set of rules: a candidate is put in front of the World (`speculate`), and the controller's own
compile units say what they have against it. A feature's `checks` add what a unit cannot see: what an update changed,
what a deletion would leave behind, and who holds an address already. Pure; `roles/webhook.py` serves it.
"""

from ovnbridge.validation.judge import Judge
from ovnbridge.validation.review import MalformedReview, answer

__all__ = ["Judge", "MalformedReview", "answer"]
