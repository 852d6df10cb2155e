package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"time"
)

// The layout of a panel, in pixels.
const (
	panelWidth, panelHeight = 480, 320
	plotLeft, plotRight     = 66.0, 446.0
	plotTop, plotBottom     = 62.0, 280.0
	legendRow, legendColumn = 20, 220
)

var colors = []string{"#0072b2", "#009e73", "#e69f00", "#cc79a7", "#56b4e9", "#332288", "#882255", "#999933", "#000", "#8c564b"}

// chart draws the panels with bystanders, two side by side, above one legend. Both axes are logarithmic.
func (l *latencies) chart() []byte {
	panels := slices.DeleteFunc(l.panels(), func(p panel) bool { return p.rows[0].kind == "" })
	legendTop := panelHeight * ((len(panels) + 1) / 2)
	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `,
		2*panelWidth, legendTop+legendRow*(1+(len(l.variants)+3)/4))
	b.WriteString(`font-family="sans-serif" font-size="12" fill="#222"><title>Latency of a bystander, by percentile</title>`)
	b.WriteString(`<rect width="100%" height="100%" fill="#fff"/>`)
	for i, p := range panels {
		fmt.Fprintf(&b, "\n"+`<g transform="translate(%d %d)">`, i%2*panelWidth, i/2*panelHeight)
		l.draw(&b, p)
		b.WriteString("</g>")
	}
	for i, variant := range l.variants {
		fmt.Fprintf(&b, "\n"+`<g transform="translate(%d %d)"><path d="M0 -4h22" %s/><text x="28">%s</text></g>`,
			plotLeft+i%4*legendColumn, legendTop+(1+i/4)*legendRow, l.stroke(variant), label(variant))
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (l *latencies) draw(b *bytes.Buffer, p panel) {
	last, title := 99.9, p.title
	if !p.detailed() { // most of these phases are too short for a higher percentile
		last, title = 99, fmt.Sprintf("%s: geometric mean of %d phases", p.title, len(p.rows))
	}
	low, high := 2.0, 3.0 // powers of ten of microseconds
	for _, variant := range p.variants {
		low = min(low, math.Floor(math.Log10(max(p.mean(variant, 50), 1))))
		high = max(high, math.Ceil(math.Log10(p.mean(variant, last))))
	}
	x := func(percentile float64) float64 {
		return plotLeft + (plotRight-plotLeft)*math.Log((100-percentile)/50)/math.Log((100-last)/50)
	}
	y := func(power float64) float64 { return plotBottom - (plotBottom-plotTop)*(power-low)/(high-low) }

	fmt.Fprintf(b, `<text x="%v" y="26" font-size="15" font-weight="bold">%s</text>`, plotLeft, html.EscapeString(title))
	fmt.Fprintf(b, `<text x="%v" y="45">Latency of %s</text>`, plotLeft, p.about)
	for power := low; power <= high; power++ {
		fmt.Fprintf(b, `<path d="M%v %.1fH%v" stroke="#ddd"/><text x="%v" y="%.1f" text-anchor="end">%v</text>`,
			plotLeft, y(power), plotRight, plotLeft-8, y(power)+4, time.Duration(math.Pow(10, power+3)))
	}
	shown := percentiles[:slices.Index(percentiles, last)+1]
	for _, percentile := range shown {
		fmt.Fprintf(b, `<path d="M%.1f %vV%v" stroke="#ddd"/><text x="%.1f" y="%v" text-anchor="middle">p%v</text>`,
			x(percentile), plotTop, plotBottom, x(percentile), plotBottom+19, percentile)
	}
	for _, variant := range p.variants {
		fmt.Fprintf(b, `<polyline fill="none" %s points="`, l.stroke(variant))
		for _, percentile := range shown {
			fmt.Fprintf(b, "%.1f,%.1f ", x(percentile), y(math.Log10(max(p.mean(variant, percentile), 1))))
		}
		b.WriteString(`"/>`)
	}
}

func (l *latencies) stroke(variant string) string {
	switch variant {
	case limitName:
		return `stroke-width="2" stroke="#777" stroke-dasharray="5 3"`
	case natsName:
		return `stroke-width="2" stroke="#d55e00"`
	}
	return fmt.Sprintf(`stroke-width="2" stroke="%s"`, colors[slices.Index(l.variants, variant)%len(colors)])
}

func label(variant string) string {
	if variant == limitName {
		return "limit: a second, idle server"
	}
	if rest, ok := strings.CutPrefix(variant, natsName); ok {
		return "nats-server" + strings.ReplaceAll(rest, "-", ", ")
	}
	return "Peregrine, " + variant
}
