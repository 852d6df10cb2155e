package server

import (
	"math"

	"peregrine/internal/delivery"
)

// internalQueues are the queues for requests to the server. Handlers that may wait for
// each other have different queues.
type internalQueues struct {
	claims  *delivery.HandlerQueue // tokens that operators push; their handlers use lookups and answers
	lookups *delivery.HandlerQueue // requests of other servers for tokens
	answers *delivery.HandlerQueue // answers to requests of this server

	info     *delivery.HandlerQueue // requests with quick answers
	pages    *delivery.HandlerQueue // monitoring pages about the server
	control  *delivery.HandlerQueue // requests to act
	profiles *delivery.HandlerQueue // profiles, which take long

	// Requests that any account may send. Each account has a share of the queue.
	accounts *delivery.HandlerQueue // monitoring pages about an account
	counts   *delivery.HandlerQueue // numbers of subscribers on all servers; its handler uses answers
	users    *delivery.HandlerQueue // requests of clients for their own user
}

// accountShare bounds the requests of one account that wait for monitoring pages.
const accountShare = 32

// start makes the queues. If there is a system account, it subscribes to requests
// there and begins to publish statistics.
func (s *systemAPI) start() {
	const bytes = math.MaxInt64 // the budget decides
	s.queues = internalQueues{
		claims:  s.hub.NewQueue("claims", 4<<10, bytes),
		lookups: s.hub.NewQueue("lookups", 4<<10, bytes),
		answers: s.hub.NewQueue("answers", 16<<10, bytes),

		info:     s.hub.NewQueue("info", 16<<10, bytes),
		pages:    s.hub.NewQueue("pages", 1<<10, bytes),
		control:  s.hub.NewQueue("control", 1<<10, bytes),
		profiles: s.hub.NewQueue("profiles", 4, bytes),

		accounts: s.hub.NewSharedQueue("accounts", 1<<10, bytes, accountShare),
		counts:   s.hub.NewSharedQueue("counts", 1<<10, bytes, accountShare),
		users:    s.hub.NewSharedQueue("users", 16<<10, bytes, 256),
	}
	s.hub.Go(s.sys.Run)
	if sys := s.host.systemAccount(); sys != nil {
		s.listenForRequests(sys)
		s.hub.Go(s.repeatConns)
		s.hub.Go(s.repeatStats)
	}
}
