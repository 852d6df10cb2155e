# Values for the one upgrade that moves a release of the NATS Helm chart to Peregrine; see docs/kubernetes.md.

podTemplate:
  merge:
    spec:
      securityContext:
        # nats-server may have written files as root since an earlier attempt.
        fsGroupChangePolicy: Always
  # An init container imports the volume. It is a copy of the server's container, with the same image, mounts and variables.
  # Its patches follow your own.
  peregrineImport:
    $tplYamlSpread: |
      patch:
      {{- range (include "tplYaml" (dict "doc" (pick .Values.podTemplate "patch") "ctx" $) | fromJson).doc.patch }}
      - {{ toJson . }}
      {{- end }}
      {{- if not (or .Values.podTemplate.merge.spec.initContainers (contains "/spec/initContainers" (toJson .Values.podTemplate.patch))) }}
      - {op: add, path: /spec/initContainers, value: []}
      {{- end }}
      - {op: copy, from: /spec/containers/0, path: /import}
      - {op: replace, path: /import/name, value: import}
      - {op: replace, path: /import/args, value: [store, import, -c, /etc/nats-config/nats.conf]}
      - {op: remove, path: /import/ports}
      - {op: remove, path: /import/lifecycle}
      {{- if .Values.config.monitor.enabled }}
      - {op: remove, path: /import/startupProbe}
      - {op: remove, path: /import/readinessProbe}
      - {op: remove, path: /import/livenessProbe}
      {{- end }}
      - {op: move, from: /import, path: /spec/initContainers/-}

# These checks make the dry run fail, while nats-server still runs.
peregrineImportChecks:
  $tplYamlSpread: |
    {{- $v := .Values }}
    {{- with $v.container.image }}{{ if or (eq .repository "nats") (hasPrefix "2." (toString .tag)) }}
      {{- fail "container.image still names nats-server: set Peregrine's repository, and remove the tag" }}
    {{- end }}{{ end }}

    {{- $namespace := include "nats.namespace" $ }}
    {{- with lookup "v1" "ConfigMap" $namespace $v.configMap.name | dig "data" "nats.conf" "" }}
      {{- if ne (contains "\n  \"cluster\": {" .) $v.config.cluster.enabled }}
        {{- fail (printf "the import needs the same servers as before: set config.cluster.enabled to %t" (not $v.config.cluster.enabled)) }}
      {{- else if not (contains "\n  \"jetstream\": {" .) }}
        {{- fail "this release has no streams to import: set config.jetstream.enabled to false, and upgrade without helm-import.yaml" }}
      {{- end }}
    {{- end }}

    {{- $set := lookup "apps/v1" "StatefulSet" $namespace $v.statefulSet.name }}
    {{- if eq (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenScaled" "" $set) "Delete" }}
      {{- fail "scaling to 0 would delete the volumes: first set persistentVolumeClaimRetentionPolicy.whenScaled to Retain" }}
    {{- end }}
