package delivery

import "sync"

// backlog is a bounded list of messages, first in, first out. A channel of messages would take the memory for its whole
// capacity at the start, and most handler queues are always empty.
type backlog struct {
	// ready has one element for each message, and its elements take no memory. The reader calls pop after each receive.
	ready chan struct{}

	mu          sync.Mutex // guards the list, and sends on ready
	first, last *waitingMessage
}

func newBacklog(limit int) *backlog { return &backlog{ready: make(chan struct{}, limit)} }

func (b *backlog) len() int { return len(b.ready) }

// push appends m, or returns false if the backlog is full.
func (b *backlog) push(m *waitingMessage) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case b.ready <- struct{}{}:
	default:
		return false
	}
	if b.last == nil {
		b.first = m
	} else {
		b.last.next = m
	}
	b.last = m
	return true
}

// pop removes the oldest message.
func (b *backlog) pop() *waitingMessage {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.first
	b.first, m.next = m.next, nil
	if b.first == nil {
		b.last = nil
	}
	return m
}
