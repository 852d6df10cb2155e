package server

import (
	"sync"

	"peregrine/internal/auth/resolver"
	"peregrine/internal/base/invariant"
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// systemAPI answers the requests in the system account, and publishes the events about accounts and about the server.
//
// Invariant: a handler runs on the goroutine of its queue, never on a loop, so it may wait for loops and for other servers.
type systemAPI struct {
	// Fixed by New.
	host     systemHost
	id       string // of the server
	log      Logger
	quit     <-chan struct{}
	hub      *delivery.Hub
	sys      *system.Account
	memory   *memory.Budget
	accounts *liveAccounts
	tokens   *resolver.Accounts // nil without operators

	queues  internalQueues // fixed by start
	aliases sync.Map       // has the ids of addAlias as keys
	remote  remoteServers
}

// systemHost is what systemAPI needs of the server.
type systemHost interface {
	options() *Options
	systemAccount() *liveAccount
	describeServer() ServerInfo
	InLameDuck() bool
	onLoops(func(*worker))
	subscribers(acc *liveAccount, subject, queue string, grouped bool) int32
	kickLeafNode(id uint64) error
	shed(*liveAccount)
}

// onlyOn returns handle with an assertion of the invariant. A failure drops the request, because the handler could block a loop.
func (s *systemAPI) onlyOn(q *delivery.HandlerQueue, handle func(*delivery.OwnedMessage)) func(*delivery.OwnedMessage) {
	return func(m *delivery.OwnedMessage) {
		if !q.Busy() {
			s.log.Errorf("%v", invariant.Failf("server: the handler of %s runs outside its queue", m.Subject))
			return
		}
		handle(m)
	}
}
