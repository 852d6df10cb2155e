config:
  lameDuckGracePeriod: 1s
container:
  startupProbe: {initialDelaySeconds: 1, periodSeconds: 1, failureThreshold: 900}
  # A frozen pod stays ready, like one that lags.
  readinessProbe: {initialDelaySeconds: 1, periodSeconds: 2, failureThreshold: 100}
  livenessProbe: {failureThreshold: 10}
