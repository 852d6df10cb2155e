package metrics

import (
	"fmt"
	"regexp"
	"strings"
)

// documented is a section that can append its part of the documentation, in Markdown.
type documented interface{ document(*strings.Builder) }

// Markdown returns the list of metrics for packaging/metrics.md.
func Markdown() string {
	var b strings.Builder
	for _, s := range table {
		s.(documented).document(&b)
	}
	return b.String()
}

// unitOrSpecialValue matches a help text that tells how to read the value.
var unitOrSpecialValue = regexp.MustCompile(`\d|econds|Percent|Absent`)

// document describes Peregrine's own metrics, and names those that the exporter has, too.
func (g *group[T]) document(b *strings.Builder) {
	var names, rows []string
	for _, m := range g.metrics {
		if strings.HasPrefix(m.name, "peregrine_") {
			rows = append(rows, fmt.Sprintf("* `%s` (%s): %s\n", m.name, strings.ToLower(m.kind.String()), m.help))
		} else {
			names = append(names, listItem(m.name, m.help))
		}
	}
	documentHead(b, g.title, g.labels, names)
	if len(rows) > 0 {
		b.WriteString("\n" + strings.Join(rows, ""))
	}
}

func (pageMetrics) document(b *strings.Builder) {
	var items []string
	for _, h := range pageHelp {
		items = append(items, listItem(h.name, h.help))
	}
	documentHead(b, "Every number of `/varz`, `/subsz` and `/routez`, named by its path; the most used ones", serverLabel, items)
}

func listItem(name, help string) string {
	if unitOrSpecialValue.MatchString(help) {
		return fmt.Sprintf("`%s` (%s)", name, strings.TrimSuffix(help, "."))
	}
	return "`" + name + "`"
}

func documentHead(b *strings.Builder, title string, labels, items []string) {
	fmt.Fprintf(b, "\n**%s.**", title)
	if len(labels) > 0 {
		fmt.Fprintf(b, " Labels: `%s`.", strings.Join(labels, "`, `"))
	}
	if len(items) > 0 {
		b.WriteString("\n\n" + strings.Join(items, ",\n"))
	}
	b.WriteString("\n")
}
