package config

// metricsPrefix matches what Prometheus accepts at the beginning of a name.
var metricsPrefix = pattern(`^[a-zA-Z_][a-zA-Z0-9_]*$`)

var metricsPrefixOption = func() entry[*Peregrine] {
	e := text("metrics_prefix", func(p *Peregrine) *string { return &p.MetricsPrefix },
		Spec{Unset: "`gnatsd` and `jetstream`", Range: "letters, digits and `_`, not starting with a digit",
			Doc: "Prefix for metrics compatible with prometheus-nats-exporter, like its `-prefix`. The NATS Helm chart uses `nats`."})
	read := e.read
	e.read = func(r *reader, k key, into any) {
		p := into.(*Peregrine)
		read(r, k, p)
		if p.MetricsPrefix != "" && !metricsPrefix().MatchString(p.MetricsPrefix) {
			r.errorf(k.Value, "metrics_prefix may have only letters, digits and _, with no digit first, not %q", p.MetricsPrefix)
		}
	}
	return e
}()
