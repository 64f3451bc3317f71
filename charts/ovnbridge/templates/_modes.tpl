{{/* Decides which parts a release has, and where OVN's databases are. */}}

{{/* Fails unless a value is one of a list. Arguments: the key, its value, the list. */}}
{{- define "modes.oneOf" -}}
{{- if not (has (index . 1) (last .)) -}}
  {{- fail (printf "%s=%v is not supported. Use one of %s" (first .) (index . 1) (join ", " (compact (last .)))) -}}
{{- end -}}
{{- end }}

{{/*
Sets the booleans of .Values.derived.modes:
  databases, network  the release has OVN's databases; it has the controller and the components of the nodes
  tenant              the databases are in another cluster
  volume, hcp         the databases are one server on a claim; they are a StatefulSet
  podNetwork          the databases use the pod network of a management cluster
  dpdk                labelled nodes run Open vSwitch with DPDK
*/}}
{{- define "modes" -}}
{{- $mode := .Values.installMode -}}
{{- include "modes.oneOf" (list "installMode" $mode (list "full" "controlPlaneOnly" "dataPlaneOnly")) -}}
{{- include "modes.oneOf" (list "OVN_CENTRAL_MODE" .Values.OVN_CENTRAL_MODE (list "cluster" "single")) -}}
{{- $volume := eq .Values.OVN_CENTRAL_MODE "single" -}}
{{- $hcp := false -}}
{{- range $section := list "ovn-central" "central" -}}
  {{- if eq (toString ((get $.Values $section | default dict).hcp).enabled) "true" -}}
    {{- $hcp = true -}}
    {{- if eq $mode "full" -}}
      {{- fail (printf "%s.hcp.enabled=true is not supported with installMode=full, because the databases would need the pod network that they provide. Set installMode to controlPlaneOnly in the management cluster, and to dataPlaneOnly in the tenant cluster" $section) -}}
    {{- else if $volume -}}
      {{- fail (printf "%s.hcp.enabled and OVN_CENTRAL_MODE=single exclude each other. Remove one of them" $section) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $tenant := eq $mode "dataPlaneOnly" -}}
{{- $management := eq $mode "controlPlaneOnly" -}}
{{- $_ := set .Values.derived "modes" (dict
      "databases" (not $tenant)
      "network" (not $management)
      "tenant" $tenant
      "volume" $volume
      "hcp" $hcp
      "dpdk" (has "true" (list (toString .Values.HYBRID_DPDK) (toString ((.Values.ovsOvn).dpdkHybrid).enabled)))
      "podNetwork" (and $management (or $hcp $volume))
      "externalEndpoints" (and $tenant (not $hcp))
      "ordinaryServices" (not (or $tenant $hcp))) -}}
{{- end }}

{{/* Adjusts the settings of the databases to the modes, and rejects those that contradict them. */}}
{{- define "modes.databases" -}}
{{- $modes := .Values.derived.modes -}}
{{- if and .Values.MASTER_NODES (or $modes.tenant $modes.volume $modes.hcp) -}}
  {{- include "warn" (list . "MASTER_NODES has no effect: no node of this cluster has a fixed member of the databases") -}}
  {{- $_ := set .Values "MASTER_NODES" "" -}}
{{- end -}}
{{- if $modes.volume }}{{ $_ := set .Values.ovnbridge "databases" "single" }}{{ end -}}
{{- if and $modes.podNetwork (ne .Values.ovnbridge.centralLayout "standard") -}}
  {{- fail "ovnbridge.centralLayout=kube-ovn needs the host network. Remove it from the values of hosted databases" -}}
{{- end -}}
{{- if and .Values.ovnbridge.icServer (ne .Values.installMode "full") -}}
  {{- fail "ovnbridge.icServer needs installMode=full. Run the shared databases in another cluster" -}}
{{- end -}}
{{- if $modes.tenant }}{{ include "modes.remotes" . }}{{ end -}}
{{- end }}

{{/* Sets .Values.derived.remotes of a tenant cluster: `nb` and `sb`, and the `hosts` and the `port` for its nodes. */}}
{{- define "modes.remotes" -}}
{{- $scheme := ternary "ssl" "tcp" (eq (include "tls" .) "true") -}}
{{- $remotes := dict -}}
{{- range $kind := list "nb" "sb" -}}
  {{- $key := printf "ovn-central.hcp.%sAddress" $kind -}}
  {{- $given := get (get $.Values "ovn-central").hcp (printf "%sAddress" $kind) | nospace -}}
  {{- if $.Values.derived.modes.externalEndpoints -}}
    {{- $key = printf "externalOvnCentral.%sEndpoint" $kind -}}
    {{- $given = get $.Values.externalOvnCentral (printf "%sEndpoint" $kind) | trimAll "[]" -}}
    {{- if contains ":" $given }}{{ $given = printf "[%s]" $given }}{{ end -}}
    {{- if $given -}}
      {{- $given = printf "%s:%s:%d" $scheme $given (get $.Values.externalOvnCentral (printf "%sPort" $kind) | int) -}}
    {{- end -}}
  {{- end -}}
  {{- if not $given -}}
    {{- fail (printf "installMode=dataPlaneOnly needs %s: where this cluster reaches the Service ovn-%s of the management cluster" $key $kind) -}}
  {{- end -}}
  {{- range splitList "," $given -}}
    {{- if not (regexMatch `^(tcp|ssl):([\w.-]+|\[[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*\]):\d+$` .) -}}
      {{- fail (printf "%s gives the remote %s, which does not have the form %s:HOST:PORT" $key . $scheme) -}}
    {{- else if not (hasPrefix $scheme .) -}}
      {{- fail (printf "%s must begin with %s:, because networking.ENABLE_SSL is %v" $key $scheme $.Values.networking.ENABLE_SSL) -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set $remotes $kind $given -}}
{{- end -}}
{{- $hosts := list }}{{ $ports := list -}}
{{- range splitList "," $remotes.sb -}}
  {{- $hosts = append $hosts (regexReplaceAll `^\w+:\[?|\]?:\d+$` . "") -}}
  {{- $ports = append $ports (regexFind `\d+$` . | int) | uniq -}}
{{- end -}}
{{- if gt (len $ports) 1 }}{{ fail "the remotes of ovn-central.hcp.sbAddress must have the same port" }}{{ end -}}
{{- $port := first $ports -}}
{{- if include "tls" . -}}
  {{- $port = .Values.ovnbridge.relayPort | int | default (ternary 16642 (add1 $port) (eq $port 6642)) -}}
{{- else if .Values.ovnbridge.relayPort -}}
  {{- include "warn" (list . "ovnbridge.relayPort has no effect: without TLS, nodes connect to SB itself") -}}
{{- end -}}
{{- $_ := set .Values.derived "remotes" (merge $remotes (dict "hosts" (join "," $hosts) "port" $port)) -}}
{{- end }}

{{/* Replaces "values.masters" where the control plane is hosted, so that the cluster may have no node with the label. */}}
{{- define "modes.anyNodes" -}}
{{- $nodes := (lookup "v1" "Node" "" "").items | default list -}}
{{- $_ := set .Values.derived "masterLabels" dict -}}
{{- $_ := set .Values.derived "controllers" (.Values.ovnbridge.controllers | int | default (min 2 (max 1 (len $nodes))) | int) -}}
{{- end }}

{{/* The namespace of the databases in a management cluster. */}}
{{- define "hosted.namespace" -}}
{{ .Values.derived.modes.hcp | ternary (get .Values "ovn-central").hcp.namespace "" | default .Release.Namespace }}
{{- end }}
