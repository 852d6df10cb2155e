package system

import (
	"slices"
	"strings"
)

// selects reports whether the filter matches a server.
func (f *filter) selects(i *ServerInfo, cluster string) bool {
	matches := func(wanted, is string) bool {
		return wanted == "" || wanted == is || (!f.Exact && strings.Contains(is, wanted))
	}
	if !matches(f.Name, i.Name) || !matches(f.Host, i.Host) || !matches(f.Cluster, cluster) || (f.Domain != "" && f.Domain != i.Domain) {
		return false
	}
	for _, tag := range f.Tags {
		if !hasTag(i.Tags, tag) {
			return false
		}
	}
	return true
}

func hasTag(tags []string, tag string) bool {
	tag = strings.TrimSpace(tag)
	return slices.ContainsFunc(tags, func(t string) bool { return strings.EqualFold(t, tag) })
}
