// Package monitoring tests /metrics and /dashboard/ of real servers.
//
//   - The metrics are compared with /varz and /jsz, and with those that prometheus-nats-exporter
//     makes of the same server.
//   - The dashboard runs in a headless Chromium. With SCREENSHOTS=folder, TestScreenshots saves every
//     page in both themes and at the width of a phone, and TestDashboard saves its incidents.
//   - tsc and oxlint check the dashboard's code; testdata has their settings.
//   - With the build tag prometheus, Debian's prometheus and promtool check the metrics, the alert
//     rules and the queries of the Grafana dashboard (make prometheus).
//   - TestCost measures the CPU time of a large server; SOAK=1 gives it the full size (make monitoring-cost).
package monitoring
