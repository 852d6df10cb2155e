package forward

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/call"
)

// Only the requester of a request knows how far the clusters are from the client.

// nearest returns the cluster of this server, followed by the clusters behind its gateways, the nearest first.
// The streams of leaf nodes and those of their hub do not overflow to each other.
func (r *Router) nearest() []string {
	own := r.config.Env.ClusterName
	distances := map[string]time.Duration{}
	leaves := map[string]bool{}
	for _, s := range r.view.Servers() {
		leaves[s.Cluster] = leaves[s.Cluster] || s.Leaf
		if s.Cluster == own || s.Cluster == "" || !r.view.Up(s.ID()) {
			continue
		}
		var distance time.Duration
		if r.config.RoundTrip != nil {
			distance = r.config.RoundTrip(s.ID())
		}
		if old, seen := distances[s.Cluster]; !seen || distance < old {
			distances[s.Cluster] = distance
		}
	}
	maps.DeleteFunc(distances, func(name string, _ time.Duration) bool { return leaves[name] || leaves[own] })
	others := slices.SortedFunc(maps.Keys(distances), func(a, b string) int {
		return cmp.Or(cmp.Compare(distances[a], distances[b]), cmp.Compare(a, b))
	})
	return append([]string{own}, others...)
}

// withAlternates returns the body of an answer. The info of a stream with mirrors gets the field "alternates".
func (q *request) withAlternates(answer *message) []byte {
	if answer.outcome != call.Succeeded || !strings.HasPrefix(q.Subject, "$JS.API.STREAM.INFO.") {
		return answer.Body
	}
	body, closed := bytes.CutSuffix(answer.Body, []byte("}"))
	list := q.queue.router.alternates(q.Account.Name, q.Args[0])
	if !closed || list == nil {
		return answer.Body
	}
	text, err := json.Marshal(list)
	if err != nil {
		return answer.Body
	}
	return slices.Concat(body, []byte(`,"alternates":`), text, []byte("}"))
}

// alternates lists a stream and its mirrors, the nearest first. It returns nil for a stream without mirrors.
func (r *Router) alternates(account, name string) (list []api.StreamAlternate) {
	mirrors := r.view.Mirrors(account, name)
	origin := r.view.Stream(account, []byte(name))
	if len(mirrors) == 0 || origin == nil {
		return nil
	}
	for _, s := range slices.Insert(mirrors, 0, origin) {
		list = append(list, api.StreamAlternate{Name: s.Name(), Domain: r.config.Env.Domain, Cluster: r.view.Home(s)})
	}
	order := r.nearest()
	rank := func(a api.StreamAlternate) int {
		if i := slices.Index(order, a.Cluster); i >= 0 {
			return i
		}
		return math.MaxInt
	}
	slices.SortStableFunc(list, func(a, b api.StreamAlternate) int { return cmp.Compare(rank(a), rank(b)) })
	return list
}
