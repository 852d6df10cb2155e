package consumer

// completionPort is a Port whose consumer has replicas.
type completionPort interface {
	// PullCompleted reports that a request has ended with its messages, and that no other one waits at its subject.
	PullCompleted(to string)
}

// reportCompletion follows the removal of a request that has not expired. The end of a request without deliveries changes no stored
// state, so a report would cost a write of its own.
func (l *requestList) reportCompletion(port Port, r *request) {
	if replicated, ok := port.(completionPort); ok && r.delivered > 0 && !l.hasSubject(r.To) {
		replicated.PullCompleted(r.To)
	}
}

func (l *requestList) hasSubject(to string) bool {
	if l.tags != nil {
		return l.tags.bySubject[to].requests > 0
	}
	for r := l.first; r != nil; r = r.next {
		if r.To == to {
			return true
		}
	}
	return false
}
