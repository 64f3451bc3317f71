"""What both kinds of gateway pod do: hold floating addresses, watch the uplink, and speak BGP."""
