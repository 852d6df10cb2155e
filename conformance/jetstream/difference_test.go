package jetstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var timeName = regexp.MustCompile(`<time \d+>`)

// sameTimes gives the times in got the names that they have in want, where equal times of
// nats-server are equal times of Peregrine. That is not asked the other way round: Peregrine reads
// the clock once for events that come together. known is kept through a case.
func sameTimes(want, got string, known map[string]string) string {
	names := timeName.FindAllString(want, -1)
	return timeName.ReplaceAllStringFunc(got, func(name string) string {
		if len(names) == 0 {
			return name
		}
		wanted := names[0]
		names = names[1:]
		if known[wanted] == "" {
			known[wanted] = name
		}
		if known[wanted] != name {
			return name + "!"
		}
		return wanted
	})
}

// differing tells in which lines, and there in which members of an object, two answers differ.
func differing(want, got string) string {
	wants, gots := strings.Split(want, "\n"), strings.Split(got, "\n")
	out := wants[0]
	for i := 1; i < max(len(wants), len(gots)); i++ {
		var w, g string
		if i < len(wants) {
			w = strings.TrimSpace(wants[i])
		}
		if i < len(gots) {
			g = strings.TrimSpace(gots[i])
		}
		if w == g {
			continue
		}
		ws, gs := valuesOf(w), valuesOf(g)
		if ws == nil || gs == nil || ws["error"] != gs["error"] {
			out += fmt.Sprintf("\n    nats-server: %.1000s\n    Peregrine:   %.1000s", w, g)
			continue
		}
		all := maps.Clone(ws)
		maps.Copy(all, gs)
		for _, path := range slices.Sorted(maps.Keys(all)) {
			if ws[path] != gs[path] {
				out += fmt.Sprintf("\n    %s: nats-server %s, Peregrine %s", path, orNone(ws[path]), orNone(gs[path]))
			}
		}
	}
	return out
}

func orNone(s string) string {
	if s == "" {
		return "has none"
	}
	return s
}

// valuesOf returns the values of an object's members by their paths, nil if text is no object.
func valuesOf(text string) map[string]string {
	var object map[string]any
	if json.Unmarshal([]byte(text), &object) != nil {
		return nil
	}
	all := map[string]string{}
	flatten("", object, all)
	return all
}

func flatten(path string, value any, all map[string]string) {
	switch v := value.(type) {
	case map[string]any:
		if len(v) == 0 {
			all[path] = "{}"
		}
		for name, member := range v {
			flatten(strings.TrimPrefix(path+"."+name, "."), member, all)
		}
	case string:
		all[path] = strconv.Quote(v)
	default:
		text, err := json.Marshal(v)
		if err != nil {
			text = []byte(err.Error())
		}
		all[path] = string(text)
	}
}
