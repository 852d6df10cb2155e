package metrics

import (
	"fmt"
	"strings"
)

// table lists all metrics, in the order of the documentation.
var table = []section{
	&serverMetrics, &infoMetrics, &certificateMetrics, &certificateFileMetrics, &doorMetrics, &responseMetrics,
	&loopMetrics, &shardMetrics, &routeMetrics,
	&storageMetrics, &memberMetrics, &groupMetrics, &replicaMetrics, &surveyMetrics, &leftOutMetrics,

	pageMetrics{}, &healthMetrics, &healthValueMetrics, &connSumMetrics, &connMetrics, &accountMetrics, &accountDetailMetrics,
	gatewayMetrics("outbound"), gatewayMetrics("inbound"), &leafTotalMetrics, &leafMetrics,
	&jetStreamMetrics, &jetStreamAccountMetrics, &streamMetrics, originMetrics("mirror"), originMetrics("source"), &consumerMetrics,
}

// Markdown returns the list of metrics for docs/monitoring.md.
func Markdown() string {
	var b strings.Builder
	for _, s := range table {
		s.document(&b)
	}
	return b.String()
}

func (g *group[T]) document(b *strings.Builder) {
	documentHead(b, g.title, g.labels)
	for _, m := range g.metrics {
		fmt.Fprintf(b, "| `%s` | %s | %s |\n", m.name, strings.ToLower(m.kind.String()), m.help)
	}
}

func documentHead(b *strings.Builder, title string, labels []string) {
	fmt.Fprintf(b, "\n**%s.**", title)
	if len(labels) > 0 {
		fmt.Fprintf(b, " Labels: `%s`.", strings.Join(labels, "`, `"))
	}
	b.WriteString("\n\n| metric | type | meaning |\n|---|---|---|\n")
}
