"""Combines the World, engine, reactor and database replicas into the controller's state.

`roles/controller.py` feeds the state from watches and lets it write. `operations/` feeds it once and prints what it
would write.
"""

from ovnbridge.controller.southbound import SB_COLUMNS, Sinks
from ovnbridge.controller.state import NB_COLUMNS, ControllerState

__all__ = ["NB_COLUMNS", "SB_COLUMNS", "ControllerState", "Sinks"]
