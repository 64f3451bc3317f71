{{/*
Translates the values of Kube-OVN's two charts to the keys of values.yaml, and collects warnings. Each template includes
"values" first. The first call changes .Values in place and adds .Values.derived; later calls do nothing.
*/}}
{{- define "values" -}}
{{- if not .Values.derived -}}
  {{- $_ := set .Values "derived" (dict
        "warnings" list
        "tables" (.Files.Get "files/kube-ovn-values.yaml" | fromYaml)
        "defaults" (.Files.Get "files/defaults.yaml" | fromYaml)) -}}
  {{- include "values.chaining" . -}}
  {{- include "values.missing" . -}}
  {{- include "modes" . -}}
  {{- include "values.unsupported" . -}}
  {{- include "values.aliases" . -}}
  {{- include "modes.databases" . -}}
  {{- include "values.families" . -}}
  {{- include "values.resources" . -}}
  {{- if and (eq (toString (.Values.aclSampling).enabled) "true") (eq .Values.ovnbridge.flowRecords "none") -}}
    {{- $_ := set .Values.ovnbridge "flowRecords" "policies" -}}
  {{- end -}}
  {{- $_ := set .Values.derived "switchStrategy" ((get .Values "ovs-ovn").updateStrategy).type -}}
  {{- $_ := unset (get .Values "ovs-ovn") "updateStrategy" -}}
  {{- include "values.speaker" . -}}
  {{- include "values.image" . -}}
  {{- if or .Values.derived.modes.tenant .Values.derived.modes.podNetwork -}}
    {{- include "modes.anyNodes" . -}}
  {{- else -}}
    {{- include "values.masters" . -}}
  {{- end -}}
  {{- include "values.leaderLabels" . -}}
  {{- include "values.tls" . -}}
  {{- include "restriction" . -}}
  {{- if and .Values.namespace (ne (toString .Values.namespace) .Release.Namespace) -}}
    {{- include "warn" (list . (printf "namespace has no effect: the objects are in the release's namespace, %s. Pass --namespace %v to Helm" .Release.Namespace .Values.namespace)) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/*
Until release 0.2.0, cniChaining turned OVN's load balancers off, and the default of ENABLE_LB was true. With
`--reuse-values` that default stays, and so do the missing keys. The load balancers then stay off, unless they are on.
*/}}
{{- define "values.chaining" -}}
{{- if and .Values.ovnbridge.cniChaining (not (hasKey .Values "installMode")) (eq (toString .Values.func.ENABLE_LB) "true") -}}
  {{- $controller := lookup "apps/v1" "Deployment" .Release.Namespace "kube-ovn-controller" -}}
  {{- if not (toJson $controller | contains "--enable-lb=true") -}}
    {{- $_ := set .Values.func "ENABLE_LB" "auto" -}}
    {{- include "warn" (list . "func.ENABLE_LB=true has no effect with ovnbridge.cniChaining and the values of release 0.2.0. To turn the load balancers on, pass it with --reset-then-reuse-values") -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* `helm upgrade --reuse-values` takes the old chart's defaults, which lack the keys that were added since. */}}
{{- define "values.missing" -}}
{{- range $key, $default := .Values.derived.defaults.ovnbridge -}}
  {{- if not (hasKey $.Values.ovnbridge $key) }}{{ $_ := set $.Values.ovnbridge $key $default }}{{ end -}}
{{- end -}}
{{- $defaults := .Values.derived.defaults -}}
{{- $added := pick $defaults "installMode" "OVN_CENTRAL_MODE" "externalOvnCentral" "HYBRID_DPDK" "HUGEPAGE_SIZE_TYPE" "HUGEPAGES" "DPDK_CPU" "DPDK_MEMORY" -}}
{{- $_ := set $added "ovn-central" (pick (get $defaults "ovn-central") "storage" "service" "hcp") -}}
{{- range $key, $value := mergeOverwrite (deepCopy $added) .Values -}}
  {{- if hasKey $added $key }}{{ $_ := set $.Values $key $value }}{{ end -}}
{{- end -}}
{{- end }}

{{/* Adds a warning. Arguments: the root context, the text. */}}
{{- define "warn" -}}
{{- $derived := (first .).Values.derived -}}
{{- $_ := set $derived "warnings" (append $derived.warnings (last .)) -}}
{{- end }}

{{/* Returns the value at a dotted path as JSON: {"value": …}, or {} if it is missing or null. Arguments: a map, the path. */}}
{{- define "values.get" -}}
{{- $value := first . -}}
{{- $found := true -}}
{{- range splitList "." (last .) -}}
  {{- if and $found (kindIs "map" $value) (not (kindIs "invalid" (index $value .))) -}}
    {{- $value = index $value . -}}
  {{- else -}}
    {{- $found = false -}}
  {{- end -}}
{{- end -}}
{{- if $found }}{{ dict "value" $value | toJson }}{{ else }}{}{{ end -}}
{{- end }}

{{/* Returns a value as a flag's argument: a list is comma-separated, and null is empty. */}}
{{- define "values.text" -}}
{{- if kindIs "string" . }}{{ . }}
{{- else if kindIs "slice" . }}{{ join "," . }}
{{- else if not (kindIs "invalid" .) }}{{ toJson . }}
{{- end -}}
{{- end }}

{{/*
Sets a key of values.yaml from a key of the v2 chart. Fails if the user has changed the former to something else.
Arguments: the root context, the v2 key, the target key, the value.
*/}}
{{- define "values.set" -}}
{{- $root := index . 0 }}{{ $target := index . 2 }}{{ $value := index . 3 -}}
{{- $current := include "values.get" (list $root.Values $target) | fromJson -}}
{{- $default := include "values.get" (list $root.Values.derived.defaults $target) | fromJson -}}
{{- $text := include "values.text" $current.value -}}
{{- if and $text (ne $text (include "values.text" $default.value)) (ne $text (include "values.text" $value)) -}}
  {{- fail (printf "%s (%s) and %s (%s) are the same setting with different values. Remove one of them" (index . 1) (include "values.text" $value) $target $text) -}}
{{- end -}}
{{- $section := $root.Values -}}
{{- range initial (splitList "." $target) -}}
  {{- if not (kindIs "map" (index $section .)) }}{{ $_ := set $section . dict }}{{ end -}}
  {{- $section = index $section . -}}
{{- end -}}
{{- $_ := set $section (last (splitList "." $target)) $value -}}
{{- end }}

{{/* Reports each key at or below a path that differs from Kube-OVN's default. Arguments: root, table entry, path, value, default. */}}
{{- define "values.report" -}}
{{- $root := index . 0 }}{{ $entry := index . 1 }}{{ $path := index . 2 }}{{ $value := index . 3 }}{{ $default := index . 4 -}}
{{- if kindIs "map" $value -}}
  {{- range $key, $inner := $value -}}
    {{- $innerDefault := "" -}}
    {{- if kindIs "map" $default }}{{ $innerDefault = get $default $key }}{{ end -}}
    {{- if not (kindIs "invalid" $inner) -}}
      {{- include "values.report" (list $root $entry (printf "%s.%s" $path $key) $inner $innerDefault) -}}
    {{- end -}}
  {{- end -}}
{{- else if ne (include "values.text" $value) (include "values.text" $default) -}}
  {{- if $entry.fail -}}
    {{- fail (printf "%s=%s is not supported: %s" $path (include "values.text" $value) $entry.reason) -}}
  {{- end -}}
  {{- include "warn" (list $root (printf "%s has no effect: %s" $path $entry.reason)) -}}
{{- end -}}
{{- end }}

{{- define "values.unsupported" -}}
{{- range $entry := .Values.derived.tables.unsupported -}}
  {{- $applies := get $.Values.derived.modes ($entry.unless | default "") -}}
  {{- range $path, $default := ternary dict $entry.defaults (eq (toString $applies) "true") -}}
    {{- with include "values.get" (list $.Values $path) | fromJson -}}
      {{- include "values.report" (list $ $entry $path .value $default) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "values.aliases" -}}
{{- range $source, $target := .Values.derived.tables.aliases -}}
  {{- with include "values.get" (list $.Values $source) | fromJson -}}
    {{- include "values.set" (list $ $source $target .value) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.networking.stack -}}
  {{- include "values.set" (list $ "networking.stack" "networking.NET_STACK" (get (dict "IPv4" "ipv4" "IPv6" "ipv6" "Dual" "dual_stack") .)) -}}
{{- end -}}
{{- with .Values.masterNodes -}}
  {{- include "values.set" (list $ "masterNodes" "MASTER_NODES" (include "values.text" .)) -}}
{{- end -}}
{{- end }}

{{/* Sets the section of the chosen stack from the v4 and v6 keys. A dual-stack pinger resolves the v6 domain only. */}}
{{- define "values.families" -}}
{{- $stack := .Values.networking.NET_STACK -}}
{{- range $source, $key := .Values.derived.tables.families -}}
  {{- $given := (include "values.get" (list $.Values $source) | fromJson).value | default dict -}}
  {{- $families := get (dict "ipv4" (list "v4") "ipv6" (list "v6") "dual_stack" (list "v4" "v6")) $stack -}}
  {{- if eq $key "PINGER_EXTERNAL_DOMAIN" }}{{ $families = list (last $families) }}{{ end -}}
  {{- $parts := list }}{{ $set := false -}}
  {{- range $families -}}
    {{- $set = or $set (hasKey $given .) -}}
    {{- $parts = append $parts (get $given . | default (get (get $.Values.derived.defaults (printf "ip%s" .)) $key)) -}}
  {{- end -}}
  {{- if $set -}}
    {{- include "values.set" (list $ $source (printf "%s.%s" $stack $key) (compact $parts | join ",")) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Merges the v2 requests and limits into the sections of values.yaml. Null removes an entry, as it does in Helm. */}}
{{- define "values.resources" -}}
{{- range $source, $target := .Values.derived.tables.resources -}}
  {{- $section := get $.Values $target | default dict -}}
  {{- $_ := set $.Values $target $section -}}
  {{- range $kind, $amounts := (get $.Values $source | default dict).resources -}}
    {{- $merged := get $section $kind | default dict -}}
    {{- if kindIs "invalid" $amounts }}{{ $merged = dict }}{{ end -}}
    {{- range $resource, $amount := $amounts -}}
      {{- if kindIs "invalid" $amount }}{{ $_ := unset $merged $resource }}{{ else }}{{ $_ := set $merged $resource $amount }}{{ end -}}
    {{- end -}}
    {{- $_ := set $section $kind $merged -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* With bgpSpeaker.enabled, the speaker runs on all nodes unless bgpSpeaker.nodeSelector is set, as in Kube-OVN. */}}
{{- define "values.speaker" -}}
{{- $given := .Values.bgpSpeaker | default dict -}}
{{- $selector := dict "ovn.kubernetes.io/bgp" "true" -}}
{{- if eq (toString $given.enabled) "true" -}}
  {{- with $given.args }}{{ include "values.set" (list $ "bgpSpeaker.args" "ovnbridge.speaker" .) }}{{ end -}}
  {{- if not .Values.ovnbridge.speaker -}}
    {{- fail "bgpSpeaker.enabled needs bgpSpeaker.args, at least --cluster-as, --neighbor-as and --neighbor-address" -}}
  {{- end -}}
  {{- $selector = dict -}}
{{- else if $given.args -}}
  {{- include "warn" (list . "bgpSpeaker.args has no effect without bgpSpeaker.enabled") -}}
{{- end -}}
{{- $_ := set .Values.derived "speakerNodes" ($given.nodeSelector | default $selector) -}}
{{- end }}

{{/*
Chooses the image. A values file written for Kube-OVN names Kube-OVN's image, which does not contain ovnbridge. The chart
recognises that image by its registry namespace or repository, and one of its tags by the form v1.10.0 to v1.19.x. Only a
repository with `ovnbridge` in its name is kept for such a tag, because another would not have ovnbridge's version.
*/}}
{{- define "values.image" -}}
{{- $defaults := .Values.derived.defaults.global -}}
{{- $address := .Values.global.registry.address | default "" -}}
{{- $repository := .Values.global.images.kubeovn.repository -}}
{{- $tag := .Values.global.images.kubeovn.tag | default .Chart.AppVersion -}}
{{- $keys := "global.registry.address, global.images.kubeovn.repository and global.images.kubeovn.tag" -}}
{{- $named := printf "%s/%s:%s" $address $repository $tag | trimPrefix "/" -}}
{{- $default := printf "%s/%s:%s" $defaults.registry.address $defaults.images.kubeovn.repository .Chart.AppVersion -}}
{{- $image := $named -}}
{{- $theirTag := regexMatch `^v1\.1[0-9]\.[0-9]+` $tag -}}
{{- if .Values.ovnbridge.image -}}
  {{- $image = .Values.ovnbridge.image -}}
  {{- if not (has $named (list $image $default "docker.io/kubeovn/kube-ovn:v1.17.0")) -}}
    {{- include "warn" (list . (printf "%s (%s) have no effect: ovnbridge.image is set" $keys $named)) -}}
  {{- end -}}
{{- else if or (has $address (list "docker.io/kubeovn" "kubeovn")) (has (base $repository) (list "kube-ovn" "kubeovn")) (and $theirTag (not (contains "ovnbridge" $repository))) -}}
  {{- $image = $default -}}
  {{- include "warn" (list . (printf "%s name Kube-OVN's image (%s). The chart uses %s. Set ovnbridge.image to use another" $keys $named $image)) -}}
{{- else if $theirTag -}}
  {{- $image = printf "%s:%s" (trimSuffix (printf ":%s" $tag) $named) .Chart.AppVersion -}}
  {{- include "warn" (list . (printf "global.images.kubeovn.tag (%s) is a version of Kube-OVN. The chart uses %s. Set ovnbridge.image to use another" $tag $image)) -}}
{{- end -}}
{{- $_ := set .Values.derived "image" $image -}}
{{- end }}

{{/* Returns "true" if a node has one of the labels. An empty value matches any value. Arguments: the node, the labels. */}}
{{- define "values.matches" -}}
{{- $has := (first .).metadata.labels | default dict -}}
{{- $found := false -}}
{{- range $key, $value := last . -}}
  {{- if and (hasKey $has $key) (or (eq $value "") (eq $value (get $has $key))) }}{{ $found = true }}{{ end -}}
{{- end -}}
{{- if $found }}true{{ end -}}
{{- end }}

{{/* Derives the labels of the nodes that run the databases, and the number of controllers. `helm template` sees no nodes. */}}
{{- define "values.masters" -}}
{{- $nodes := (lookup "v1" "Node" "" "").items | default list -}}
{{- $parts := splitn "=" 2 .Values.MASTER_NODES_LABEL -}}
{{- $labels := dict $parts._0 ($parts._1 | default "") -}}
{{- $source := "MASTER_NODES_LABEL" -}}
{{- with .Values.masterNodesLabels -}}
  {{- $source = "masterNodesLabels" -}}
  {{- $labels = dict -}}
  {{- range $key, $value := . -}}
    {{- if not (kindIs "invalid" $value) -}}
      {{- $_ := set $labels $key (toString $value) -}}
    {{- end -}}
  {{- end -}}
  {{- if not $labels }}{{ fail "masterNodesLabels needs at least one label" }}{{ end -}}
  {{- $first := keys $labels | sortAlpha | first -}}
  {{- include "values.set" (list $ $source "MASTER_NODES_LABEL" (printf "%s=%s" $first (get $labels $first))) -}}
  {{- /* Helm merges this map with Kube-OVN's default label, so nodes with that label have Kube-OVN's databases too. */ -}}
  {{- if not (hasKey . "kube-ovn/role") -}}
    {{- range $nodes -}}
      {{- if and (include "values.matches" (list . (dict "kube-ovn/role" "master"))) (not (include "values.matches" (list . $labels))) -}}
        {{- $_ := set $labels "kube-ovn/role" "master" -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $count := 0 }}{{ $addresses := list -}}
{{- range $nodes -}}
  {{- if include "values.matches" (list . $labels) -}}
    {{- $count = add1 $count -}}
    {{- $own := list -}}
    {{- range (.status | default dict).addresses }}{{ if eq .type "InternalIP" }}{{ $own = append $own .address }}{{ end }}{{ end -}}
    {{- with $own }}{{ $addresses = append $addresses (first .) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if and $nodes (not $count) -}}
  {{- include "warn" (list . (printf "no node has a label of %s (%s). The databases and the controller start when you label a node" $source (keys $labels | sortAlpha | join ", "))) -}}
{{- end -}}
{{- /* The databases find each other by one label selector, which cannot express "any of these labels". */ -}}
{{- if and (gt (len $labels) 1) (not .Values.MASTER_NODES) (eq .Values.ovnbridge.databases "cluster") -}}
  {{- if not $addresses -}}
    {{- fail "masterNodesLabels has several labels, and Helm sees no node with one of them. Keep one label, or list the nodes' addresses in masterNodes" -}}
  {{- end -}}
  {{- $_ := set .Values "MASTER_NODES" (sortAlpha $addresses | join ",") -}}
{{- end -}}
{{- if and (eq .Values.ovnbridge.centralLayout "kube-ovn") (not .Values.MASTER_NODES) (eq .Values.ovnbridge.databases "cluster") -}}
  {{- if not $addresses -}}
    {{- fail "ovnbridge.centralLayout=kube-ovn needs the members' addresses, and Helm sees no node with MASTER_NODES_LABEL. Label the nodes, or list their addresses in MASTER_NODES" -}}
  {{- end -}}
  {{- $_ := set .Values "MASTER_NODES" (sortAlpha $addresses | join ",") -}}
{{- end -}}
{{- $controllers := .Values.ovnbridge.controllers | int | default (min 3 (max 1 $count)) | int -}}
{{- $elsewhere := ((.Values.controller).nodeAffinity).requiredDuringSchedulingIgnoredDuringExecution -}}
{{- if and $count (gt $controllers (int $count)) (not $elsewhere) -}}
  {{- include "warn" (list . (printf "ovnbridge.controllers is %d, but the number of nodes with a label of %s is %d. The other controllers stay Pending" $controllers $source $count)) -}}
{{- end -}}
{{- $_ := set .Values.derived "masterLabels" $labels -}}
{{- $_ := set .Values.derived "controllers" $controllers -}}
{{- end }}

{{/* Decides whether the Services select the leader. While pods of an older release run, that would select no pod. */}}
{{- define "values.leaderLabels" -}}
{{- $labelled := true -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
  {{- $labels := .metadata.labels | default dict -}}
  {{- if and (eq (get $labels "app") "ovn-central") (not (hasKey $labels "ovn-northd-leader")) (not .metadata.deletionTimestamp) (eq .status.phase "Running") -}}
    {{- $labelled = false -}}
  {{- end -}}
{{- end -}}
{{- if and (not $labelled) .Values.derived.modes.databases (or (eq .Values.ovnbridge.databases "cluster") .Values.MASTER_NODES) -}}
  {{- include "warn" (list . "the running pods of ovn-central have no leader labels, so the Services ovn-nb and ovn-sb still select all members. Run helm upgrade again after the rollout") -}}
{{- end -}}
{{- $_ := set .Values.derived "leaderLabels" $labelled -}}
{{- end }}

{{/* Turns the TLS versions and cipher suites into flags of the metrics endpoints. */}}
{{- define "values.tls" -}}
{{- $flags := list -}}
{{- $secure := eq (toString .Values.func.SECURE_SERVING) "true" -}}
{{- range $setting := list
      (list "tls-min-version" "TLS_MIN_VERSION" "tlsMinVersion")
      (list "tls-max-version" "TLS_MAX_VERSION" "tlsMaxVersion")
      (list "tls-cipher-suites" "TLS_CIPHER_SUITES" "tlsCipherSuites") -}}
  {{- $name := printf "networking.%s" (index $setting (ternary 2 1 (hasKey $.Values.networking (index $setting 2)))) -}}
  {{- with include "values.text" (get $.Values.networking (index $setting 1)) -}}
    {{- if $secure -}}
      {{- if and (hasSuffix "version" (first $setting)) (not (regexMatch `1[._]?[23]$` .)) -}}
        {{- fail (printf "%s=%s is not supported. Use TLS12 or TLS13" $name .) -}}
      {{- end -}}
      {{- $flags = append $flags (printf "--%s=%s" (first $setting) .) -}}
    {{- end -}}
    {{- if or (not $secure) (include "tls" $) -}}
      {{- include "warn" (list $ (printf "%s applies only to the metrics endpoints, and only with func.SECURE_SERVING. OVN's databases keep their TLS defaults" $name)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .Values.derived "tlsFlags" $flags -}}
{{- end }}
