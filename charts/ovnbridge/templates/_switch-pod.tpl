{{/* The pod of the DaemonSet ovs-ovn, and the choice of its image. */}}

{{/*
A digest of all that decides how Open vSwitch runs: its programs, and the pod apart from the image's name. It is empty if
the programs are unknown. After `--reuse-values`, `switchBuild` may describe the image of another release.
*/}}
{{- define "switch.digest" -}}
{{- $prefix := printf "%s/" .Chart.AppVersion -}}
{{- $build := .Values.ovnbridge.switchBuild | default "" -}}
{{- if hasPrefix $prefix $build -}}
{{- print (trimPrefix $prefix $build) (include "switch.template" (list . "")) | sha256sum | trunc 16 -}}
{{- end -}}
{{- end }}

{{/*
The installed image if nothing else has changed, so that Kubernetes replaces no pod. A node that joins later must be able
to pull that image, and it cannot pull one that was imported as `localhost/…`.
*/}}
{{- define "switch.image" -}}
{{- $image := include "image" . -}}
{{- $digest := include "switch.digest" . -}}
{{- with lookup "apps/v1" "DaemonSet" .Release.Namespace "ovs-ovn" -}}
  {{- $installed := (first .spec.template.spec.containers).image -}}
  {{- $installedDigest := get (.metadata.annotations | default dict) "ovnbridge.io/switch-digest" -}}
  {{- if and $digest (eq $digest $installedDigest) (not (hasPrefix "localhost/" $installed)) -}}
    {{- $image = $installed -}}
  {{- end -}}
{{- end -}}
{{- $image -}}
{{- end }}

{{/* The pod template. Arguments: the root context, the image. */}}
{{- define "switch.template" -}}
{{- $root := first . -}}
{{- $image := last . -}}
{{- $loadsModule := eq $root.Values.ovnbridge.datapath "system" -}}
metadata:
  {{- include "metadata.pod" (list $root (list "ovsOvn") "ovs") | nindent 2 }}
spec:
  {{- include "switch.pod" $root | nindent 2 }}
  terminationGracePeriodSeconds: 60
  containers:
    {{- range $part, $daemon := dict "switch-db" "ovsdb-server" "switch" "ovs-vswitchd" }}
    - name: {{ $part }}
      image: {{ $image }}
      imagePullPolicy: {{ $root.Values.image.pullPolicy }}
      command: [python3, -m, ovnbridge.ovn, {{ $part }}]
      {{- if eq $part "switch" }}
      securityContext: {privileged: true}
      {{- else }}
      securityContext: {allowPrivilegeEscalation: false, seLinuxOptions: {type: spc_t}}
      {{- end }}
      env:
        {{- include "switch.environment" $root | nindent 8 }}
        {{- include "switch.settings" $root | nindent 8 }}
        {{- if eq $root.Values.ovnbridge.datapath "netdev" }}
        - {name: DATAPATH, value: netdev}
        - {name: TUNNEL_IFACE, value: {{ $root.Values.ovnbridge.tunnelInterface | quote }}}
        {{- end }}
      resources: {{ include "resources" (list $root "ovs-ovn") }}
      volumeMounts:
        - {name: run, mountPath: /run/openvswitch}
        - {name: configuration, mountPath: /etc/openvswitch}
        {{- if and (eq $part "switch") $loadsModule }}
        - {name: modules, mountPath: /lib/modules, readOnly: true}
        {{- end }}
      {{- include "switch.probes" $daemon | nindent 6 }}
      readinessProbe: {exec: {{ include "switch.question" $daemon }}, periodSeconds: 30, timeoutSeconds: 50, failureThreshold: 1}
    {{- end }}
  volumes:
    {{- include "switch.volumes" $root | nindent 4 }}
    {{- if $loadsModule }}
    - {name: modules, hostPath: {path: /lib/modules}}
    {{- end }}
{{- end }}
