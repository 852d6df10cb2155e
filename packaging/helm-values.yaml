# Values that make the NATS Helm chart run Peregrine's image (make image). Push the image to your
# registry, and name it below. docs/installing.md has the commands.

container:
  image:
    repository: registry.example.com/peregrine
    tag: latest
  merge:
    # The chart stops a server with the program nats-server, which the image does not have.
    lifecycle:
      preStop:
        exec:
          command: [/peregrine, --signal, ldm=/var/run/nats/nats.pid]

# The image runs as user 10001, which must be able to write to the volume of the streams. The reloader runs as the
# same user, so that it needs no capabilities to signal the server.
podTemplate:
  merge:
    spec:
      securityContext:
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch

# Three servers with JetStream. For a single server, turn the cluster off.
config:
  merge:
    # The servers refuse routes from other namespaces, and their first start waits for all pods. A cluster with routes
    # between namespaces needs the same text in all of them. See "Installations" in docs/routes.md.
    server_metadata:
      peregrine.installation:
        $tplYaml: '{{ include "nats.namespace" $ | quote }}'
  jetstream:
    enabled: true
    fileStore:
      # Change both together. Streams may take three quarters of the volume; the rest is for the log, for removed
      # messages and for a reserve. Without maxSize, the chart allows the whole volume.
      maxSize: 7680Mi
      pvc:
        size: 10Gi
  cluster:
    enabled: true
    replicas: 3

# Without credentials, every pod that reaches port 6222 could join the cluster and read all accounts. This key only makes Helm
# stop unless config.cluster.routeURLs has a user and a password.
routeCredentials:
  $tplYaml: >-
    {{ with .Values.config.cluster }}{{ if and .enabled (not (and .routeURLs.user .routeURLs.password)) }}
    {{ fail "set config.cluster.routeURLs.user and config.cluster.routeURLs.password" }}{{ end }}{{ end }}true
