"""What both kinds of gateway pod do: assign floating addresses, watch the uplink, and speak BGP."""
