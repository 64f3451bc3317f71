# Alert rules for Prometheus, on what the controller (port 10660), the monitor (10661), the webhook (10663), the agents
# (10665), the speakers (10667) and the pingers (8080) expose. The job of each is the label `app` of its Service.
# docs/operations/alerts.md has a section for each alert: what it means, what to look at first, what to do.
groups:
  - name: ovnbridge
    rules:
      - alert: OvnbridgeProcessDown
        expr: up{job=~"kube-ovn-(controller|monitor|webhook|cni|speaker|pinger)"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} at {{ $labels.instance }} does not answer Prometheus"
          runbook: docs/operations/alerts.md#ovnbridgeprocessdown
      - alert: OvnbridgeClockSkew
        expr: abs(ovnbridge_clock_seconds - timestamp(ovnbridge_clock_seconds)) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from Prometheus' by {{ $value | humanizeDuration }}"
          runbook: docs/operations/alerts.md#ovnbridgeclockskew
      - alert: OvnbridgeControllerGone
        expr: absent(ovnbridge_committer_queue)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No controller of ovnbridge answers; new pods get no network
          runbook: docs/operations/alerts.md#ovnbridgecontrollergone
      - alert: OvnbridgeNoLeader
        expr: max(ovnbridge_controller_leader) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Controllers run, but none is the leader; new pods get no network"
          runbook: docs/operations/alerts.md#ovnbridgenoleader
      - alert: OvnbridgeDatabaseLost
        expr: ovnbridge_ovsdb_connected == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no connection to {{ $labels.database }}"
          runbook: docs/operations/alerts.md#ovnbridgedatabaselost
      - alert: OvnbridgeWatchLost
        expr: ovnbridge_kubernetes_watch_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not hear of changes of {{ $labels.kind }} objects"
          runbook: docs/operations/alerts.md#ovnbridgewatchlost
      - alert: OvnbridgeRowsRefused
        expr: ovnbridge_committer_refused_rows > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} refuses {{ $value }} rows: the objects behind them have no effect"
          runbook: docs/operations/alerts.md#ovnbridgerowsrefused
      - alert: OvnbridgeObjectsFail
        expr: max by (job) (ovnbridge_failed_objects) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot compile {{ $value }} objects: their changes have no effect"
          runbook: docs/operations/alerts.md#ovnbridgeobjectsfail
      - alert: OvnbridgeBehind
        expr: min_over_time(ovnbridge_committer_queue[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "For 10 minutes rows have been waiting to be written to {{ $labels.database }}"
          runbook: docs/operations/alerts.md#ovnbridgebehind
      - alert: OvnbridgePodsFail
        expr: sum by (node_name) (increase(cni_op_latency_seconds_count{status_code!="200"}[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Pods on {{ $labels.node_name }} could not be connected or disconnected"
          runbook: docs/operations/alerts.md#ovnbridgepodsfail
      - alert: OvnbridgeSubnetNearlyFull
        expr: subnet_available_ip_count < 0.1 * (subnet_available_ip_count + subnet_used_ip_count)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Subnet {{ $labels.subnet_name }} has {{ $value }} {{ $labels.protocol }} addresses left"
          runbook: docs/operations/alerts.md#ovnbridgesubnetnearlyfull
      - alert: OvnbridgeTunnelKeysLow
        expr: ovnbridge_subnet_port_keys_used_ratio > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Subnet {{ $labels.subnet_name }} has most of the ports that the encapsulation allows"
          runbook: docs/operations/alerts.md#ovnbridgetunnelkeyslow
      - alert: OvnbridgeGatewayNotReady
        expr: max by (kind, gateway) (ovnbridge_gateway_ready) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.gateway }} does not forward, or has lost a replica"
          runbook: docs/operations/alerts.md#ovnbridgegatewaynotready
      - alert: OvnMemberDown
        expr: ovnbridge_ovn_member_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} does not serve {{ $labels.db_name }}"
          runbook: docs/operations/alerts.md#ovnmemberdown
      - alert: OvnNoLeader
        expr: count by (db_name) (ovnbridge_ovn_member_up) unless count by (db_name) (ovnbridge_ovn_member_up{role="leader"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.db_name }} has no leader: nothing can be written"
          runbook: docs/operations/alerts.md#ovnnoleader
      - alert: OvnNorthdInactive
        expr: count(ovnbridge_ovn_member_up) unless count(kube_ovn_ovn_status{component="ovn-northd"} == 1)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: No ovn-northd is active; what is written to NB has no effect
          runbook: docs/operations/alerts.md#ovnnorthdinactive
      - alert: OvnDiskFull
        expr: min by (hostname) (ovnbridge_ovn_disk_free_bytes) < 256 * 1024 * 1024
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "OVN's databases on {{ $labels.hostname }} have {{ $value | humanize1024 }}B of disk space left"
          runbook: docs/operations/alerts.md#ovndiskfull
      - alert: OvnCertificateExpiring
        expr: ovnbridge_ovn_certificate_expiry_seconds - time() < 14 * 24 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.file }} of OVN's databases on {{ $labels.hostname }} has expired, or will within 14 days"
          runbook: docs/operations/alerts.md#ovncertificateexpiring
      - alert: OvnbridgeAgentDown
        expr: >-
          count by (node_name) (ovnbridge_node_info or ovnbridge_node_agent_ready)
          unless on (node_name) (ovnbridge_node_agent_ready == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The agent of {{ $labels.node_name }} is gone or not ready; new pods there get no network"
          runbook: docs/operations/alerts.md#ovnbridgeagentdown
      - alert: OvnbridgeNodeDisconnected
        expr: >-
          count by (node_name) (ovnbridge_node_southbound_connected == 0
          or label_replace(pinger_ovn_controller_down == 1, "node_name", "$1", "nodeName", "(.*)"))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "ovn-controller on {{ $labels.node_name }} has no connection to SB; the node takes no changes"
          runbook: docs/operations/alerts.md#ovnbridgenodedisconnected
      - alert: OvnbridgeDuplicateChassis
        expr: count by (chassis) (count by (chassis, node_name) (ovnbridge_node_info)) > 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes have the chassis ID {{ $labels.chassis }}"
          runbook: docs/operations/alerts.md#ovnbridgeduplicatechassis
      - alert: OvnbridgeRulesRejected
        expr: ovnbridge_node_rules_rejected == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The kernel of {{ $labels.node_name }} rejects nftables rules, because it lacks {{ $labels.missing }}"
          runbook: docs/operations/alerts.md#ovnbridgerulesrejected
      - alert: OvnbridgeUplinkDown
        expr: ovnbridge_node_uplink_up == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The interface of provider network {{ $labels.network }} on {{ $labels.node_name }} has no link"
          runbook: docs/operations/alerts.md#ovnbridgeuplinkdown
      - alert: OvnbridgeApiServerUnreachable
        expr: pinger_apiserver_unhealthy == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Pods on {{ $labels.nodeName }} get no answer from the API server"
          runbook: docs/operations/alerts.md#ovnbridgeapiserverunreachable
      - alert: OvnbridgeSwitchDown
        expr: >-
          count by (nodeName) (pinger_ovs_down == 1
          or label_replace(ovnbridge_node_daemon_up == 0, "nodeName", "$1", "node_name", "(.*)"))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Open vSwitch or ovn-controller does not answer on {{ $labels.nodeName }}"
          runbook: docs/operations/alerts.md#ovnbridgeswitchdown
      - alert: OvnbridgeBgpSessionDown
        expr: kube_ovn_speaker_bgp_peer_up == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The speaker on {{ $labels.node }} has no session with {{ $labels.peer }}"
          runbook: docs/operations/alerts.md#ovnbridgebgpsessiondown
      - alert: OvnbridgeEvpnSessionDown
        expr: ovnbridge_evpn_session_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The speaker on {{ $labels.node }} exchanges no EVPN routes with {{ $labels.peer }}"
          runbook: docs/operations/alerts.md#ovnbridgeevpnsessiondown
      - alert: OvnbridgeEvpnRouteLimit
        expr: ovnbridge_evpn_routes{state="over_limit"} > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The VPC of VNI {{ $labels.vni }} lacks {{ $value }} of the fabric's routes"
          runbook: docs/operations/alerts.md#ovnbridgeevpnroutelimit
      - alert: OvnbridgeNodeUnreachable
        expr: >-
          sum by (target_node_name) (increase(pinger_node_ping_lost_total[5m]))
          > 0.5 * sum by (target_node_name) (increase(pinger_node_ping_count_total[5m]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Most pings from other nodes to {{ $labels.target_node_name }} are lost"
          runbook: docs/operations/alerts.md#ovnbridgenodeunreachable
