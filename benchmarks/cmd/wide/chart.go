package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// The layout of the chart, in pixels.
const (
	width, height = 960, 400
	left, right   = 60.0, 940.0
	top, bottom   = 64.0, 380.0
)

// chart draws a bar for each row, in their order, on a logarithmic axis. A bar's tooltip names its phase.
func chart(rows []*row) []byte {
	low, high := -3.0, 1.0 // powers of two
	for _, r := range rows {
		low = min(low, math.Floor(math.Log2(r.ratio())))
		high = max(high, math.Ceil(math.Log2(r.ratio())))
	}
	y := func(ratio float64) float64 { return bottom - (bottom-top)*(math.Log2(ratio)-low)/(high-low) }

	var b bytes.Buffer
	const title = "Server CPU time of Peregrine, divided by that of nats-server"
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `, width, height)
	fmt.Fprintf(&b, `font-family="sans-serif" font-size="12" fill="#222"><title>%s</title>`, title)
	b.WriteString(`<rect width="100%" height="100%" fill="#fff"/>`)
	fmt.Fprintf(&b, `<text x="%v" y="26" font-size="15" font-weight="bold">%s</text>`, left, title)
	if len(rows) > 0 {
		fmt.Fprintf(&b, `<text x="%v" y="45">%d operations, sorted. Lower is better. Geometric mean: %.2f. Worst: %s, %.2f.</text>`,
			left, len(rows), geometricMean(rows, (*row).ratio), html.EscapeString(rows[0].String()), rows[0].ratio())
	}
	for power := low; power <= high; power++ {
		ratio := math.Exp2(power)
		fmt.Fprintf(&b, "\n"+`<path d="M%v %.1fH%v" stroke="#ddd"/><text x="%v" y="%.1f" text-anchor="end">%.3g</text>`,
			left, y(ratio), right, left-8, y(ratio)+4, ratio)
	}
	for i, r := range rows {
		step, color := (right-left)/float64(len(rows)), "#0072b2"
		if r.ratio() > 1 {
			color = "#d55e00"
		}
		fmt.Fprintf(&b, "\n"+`<rect x="%.2f" y="%.1f" width="%.2f" height="%.1f" fill="%s"><title>%s: %.2f</title></rect>`,
			left+step*float64(i), min(y(1), y(r.ratio())), step, math.Abs(y(1)-y(r.ratio())), color, html.EscapeString(r.String()), r.ratio())
	}
	fmt.Fprintf(&b, "\n"+`<path d="M%v %.1fH%v" stroke="#222"/></svg>`+"\n", left, y(1), right)
	return b.Bytes()
}
