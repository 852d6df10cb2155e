package server

import (
	"encoding/json"
	"math"
	"strings"
	"time"

	"peregrine/cluster"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/sublist"
)

// subscribersWait is how long the number of subscribers on other servers may take. It is that of the reference.
const subscribersWait = 500 * time.Millisecond

// onSubscribersRequest answers with the number of subscriptions that receive a subject
// in the asker's account, on all servers. The subject may be followed by a queue group.
func (s *systemAPI) onSubscribersRequest(m *delivery.OwnedMessage) {
	acc := m.Account
	if info := codec.HeaderGet(m.Header, delivery.RequestInfoHeader); info != nil {
		var who delivery.ClientInfo
		if json.Unmarshal(info, &who) != nil {
			return
		}
		name := who.Service
		if name == "" {
			name = who.Account
		}
		if acc = s.accounts.find(name); name == "" || acc == nil {
			return
		}
	}
	subject, queue, grouped := strings.Cut(strings.TrimSpace(string(m.Payload)), " ")
	queue, _, _ = strings.Cut(queue, " ")
	n := s.host.subscribers(acc, subject, queue, grouped)
	if others := s.remote.serving(acc.Name); others > 0 {
		request := subscriptionsRequest{Account: acc.Name, Subject: subject}
		if grouped {
			request.Queue = []byte(queue)
		}
		n += s.subscribersElsewhere(&request, others)
	}
	s.sys.Reply(m, n, delivery.CodingNone)
}

// subscriptionsRequest asks another server for its number of subscriptions. Without a Queue, those of all groups count.
type subscriptionsRequest struct {
	Account string `json:"acc"`
	Subject string `json:"subject"`
	Queue   []byte `json:"queue,omitempty"`
}

// subscribersElsewhere returns the number of subscriptions on the other servers, as far as they answer in time. Servers without a
// connection of the account do not answer.
func (s *systemAPI) subscribersElsewhere(r *subscriptionsRequest, servers int) (sum int32) {
	body, err := json.Marshal(r)
	if err != nil {
		return 0
	}
	counts := make(chan int32, servers)
	cancel, err := s.queues.answers.Ask(s.sys.Find(), &delivery.OwnedMessage{Subject: accountRequest + "NSUBS", Payload: body}, func(m *delivery.OwnedMessage) {
		var n int32
		if json.Unmarshal(m.Payload, &n) == nil {
			select {
			case counts <- n:
			default:
			}
		}
	}, nil)
	if err != nil {
		s.log.Debugf("Asking other servers for their subscriptions: %v", err)
		return 0
	}
	defer cancel()
	late := time.NewTimer(subscribersWait)
	defer late.Stop()
	for range servers {
		select {
		case n := <-counts:
			sum += n
		case <-late.C:
			return sum
		case <-s.quit:
			return sum
		}
	}
	return sum
}

// onSubscriptionsRequest tells another server how many subscriptions there are here.
func (s *systemAPI) onSubscriptionsRequest(m *delivery.OwnedMessage) {
	if m.From == nil {
		return // this server asks the others
	}
	var request subscriptionsRequest
	if len(m.Payload) == 0 {
		s.log.Errorf("request requires a body")
		return
	}
	if err := json.Unmarshal(m.Payload, &request); err != nil {
		s.log.Errorf("Error unmarshalling account nsubs request message: %v", err)
		return
	}
	if acc := s.accounts.find(request.Account); request.Account != "" && acc != nil && acc.Connections() > 0 {
		s.sys.Reply(m, s.host.subscribers(acc, request.Subject, string(request.Queue), request.Queue != nil), delivery.CodingNone)
	}
}

// subscribers counts the subscriptions of clients and leaf nodes that receive messages on subject, or, if subject has wildcards,
// the subscriptions within it. With grouped, only those of one queue group count. A queue group behind a leaf node counts
// with all of its members, but once within wildcards.
func (s *Server) subscribers(acc *liveAccount, subject, queue string, grouped bool) int32 {
	n := 0
	if sublist.HasWildcard(subject) {
		conns := s.OpenConnections(ConnQuery{Account: acc.Name, Subs: true})
		toHub := map[uint64]bool{} // a hub counts its subscribers itself
		if nodes := s.leafNodes.Load(); nodes != nil {
			for _, x := range nodes.Status(false) {
				toHub[x.ID] = x.Spoke
			}
		}
		for i := range conns {
			if toHub[conns[i].ID] {
				continue
			}
			for _, sub := range conns[i].Subs {
				if (!grouped || sub.Queue == queue) && sublist.SubsetMatch(sub.Subject, subject) {
					n++
				}
			}
		}
		return int32(min(n, math.MaxInt32))
	}
	counts := func(sub *delivery.Subscription) bool {
		return (s.ofClient(sub) || cluster.OfLeafNode(sub)) && (!grouped || sub.Queue == queue)
	}
	var r sublist.Result[delivery.Subscription]
	acc.Interest.Match([]byte(subject), &r)
	for _, sub := range r.Plain {
		if counts(sub) {
			n++
		}
	}
	for i := range r.Groups {
		for k, sub := range r.Groups[i].Members {
			if counts(sub) {
				n += int(r.Groups[i].Weight(k))
			}
		}
	}
	return int32(min(n, math.MaxInt32))
}
