"""Admission control: decides whether the controller could implement an object that is being written.

The webhook has no separate rules. It overlays the object on the World (`speculate`) and runs the controller's own
units. A feature's `checks` add what units cannot see: forbidden updates, deletions of objects in use, and address
conflicts. The package is pure, and `roles/webhook.py` serves it.
"""

from ovnbridge.former import former_names
from ovnbridge.validation.review import MalformedReview, answer
from ovnbridge.validation.validator import Validator

__all__ = ["MalformedReview", "Validator", "answer"]


former_names(__name__, Judge="Validator")
