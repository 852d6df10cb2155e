package main

import (
	"fmt"
	"strconv"
	"strings"
)

// numbers parses the number at the start of each table cell, such as "1,000" or "1.25 (1.20–1.59)".
func numbers(cells ...string) ([]float64, error) {
	var values []float64
	for _, cell := range cells {
		first, _, _ := strings.Cut(cell, " ")
		value, err := strconv.ParseFloat(strings.ReplaceAll(first, ",", ""), 64)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

// rounded formats a positive value with two significant digits. The spread between runs supports no more.
func rounded(value float64) string {
	value, _ = strconv.ParseFloat(fmt.Sprintf("%.2g", value), 64) // a formatted float always parses
	text := strconv.FormatFloat(value, 'f', -1, 64)
	if value >= 1000 {
		for i := len(text) - 3; i > 0; i -= 3 {
			text = text[:i] + "," + text[i:]
		}
	}
	return text
}

// formatRatio rounds a ratio of Peregrine to nats-server, and makes it bold if Peregrine is worse.
func formatRatio(ratio float64, higherIsBetter bool) string {
	decimals := 1
	switch {
	case ratio >= 10:
		decimals = 0
	case ratio < 0.2:
		decimals = 2
	}
	text := fmt.Sprintf("%.*f ×", decimals, ratio)
	if (higherIsBetter && ratio < 1) || (!higherIsBetter && ratio > 1) {
		return "**" + text + "**"
	}
	return text
}
