"""The entry point of `python3 -m ovnbridge.ovn`."""

import sys

from ovnbridge.ovn.command import main

sys.exit(main())
