package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Missing returns a line for each part that the configuration needs and this version does
// not have. An option with its default value needs no part. Call it after Complete.
func (o *Options) Missing() []string {
	asked := make(map[Part][]string)
	var order []Part
	rows := Table()
	for i := 0; i < len(rows); i++ {
		row := &rows[i]
		pos, set := o.where[row.Path]
		if !set || !row.Part.Missing() || row.Aside || !row.asks(o) {
			continue
		}
		if asked[row.Part] == nil {
			order = append(order, row.Part)
		}
		name := row.Path
		if pos.Line > 0 {
			name = fmt.Sprintf("%s (%s)", row.Path, pos)
		} else if pos.File != "" {
			name = pos.File
		}
		asked[row.Part] = append(asked[row.Part], name)
		// The line names the block, so the keys in it need no lines of their
		// own.
		i += row.keys
	}
	var lines []string
	for _, part := range order {
		slices.Sort(asked[part])
		lines = append(lines, fmt.Sprintf("%s needs %s, which this version does not have yet", strings.Join(asked[part], ", "), part))
	}
	return lines
}

// Given reports whether a file or a flag has set the option.
func (o *Options) Given(path string) bool {
	_, given := o.where[path]
	return given
}

// asks reports whether the option has a value other than its default.
func (row *Option) asks(o *Options) bool {
	switch row.Path {
	case "jetstream":
		return o.JetStream != nil && o.JetStream.Enabled
	case "ocsp":
		return o.OCSP != nil && o.OCSP.Mode != "never"
	case "ocsp_cache":
		return o.OCSPCache != nil && o.OCSPCache.Type != "none"
	}
	value, ok := row.Get(o)
	if !ok {
		return row.get == nil
	}
	return !isDefault(row, value)
}

// isDefault reports whether value is the option's default.
func isDefault(row *Option, value any) bool {
	if !row.ZeroCounts && reflect.ValueOf(value).IsZero() {
		return true
	}
	if row.Default == "" {
		return false
	}
	return fmt.Sprint(value) == literal(row.Default).String()
}
