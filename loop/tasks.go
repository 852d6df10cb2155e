package loop

// tasks are functions that take long, such as the delivery of many messages of a stream.
// A turn runs only as many of them as it has time for. They keep their order; functions of
// Post and the input of clients may overtake them.
type tasks struct {
	list   []func()
	head   int  // tasks before head have run
	waited bool // the last turn had no time for a task
}

func (t *tasks) add(fn func()) { t.list = append(t.list, fn) }

func (t *tasks) empty() bool { return t.head == len(t.list) }

func (t *tasks) next() func() {
	fn := t.list[t.head]
	t.list[t.head] = nil
	if t.head++; t.head == len(t.list) {
		t.list = t.list[:0]
		t.head = 0
	} else if t.head >= taskRoom && t.head > len(t.list)/2 {
		n := copy(t.list, t.list[t.head:])
		clear(t.list[n:])
		t.list = t.list[:n]
		t.head = 0
	}
	return fn
}

// taskRoom is the number of finished tasks from which the list is packed.
const taskRoom = 64

// PostTask is like Post for a function that takes long: it may run in a later turn than
// functions that are posted after it with Post. Any goroutine may call it.
func (l *Loop) PostTask(fn func()) bool { return l.postItem(item{kind: itemTask, fn: fn}) }

// Later runs fn as a task of this loop. Only the owner may call it.
func (l *Loop) Later(fn func()) {
	l.tasks.add(fn)
	l.ring()
}

// PostSoon is like Post for a function of which many may arrive together. If its turn has no time left, fn becomes a task.
func (l *Loop) PostSoon(fn func()) bool { return l.postItem(item{kind: itemSoon, fn: fn}) }

// runTasks runs tasks until the turn has no time left. If other work has used all of its time, the
// tasks wait for the next turn, which runs at least one.
func (l *Loop) runTasks() {
	l.tasks.waited = !l.tasks.waited && !l.tasks.empty() && l.Overdue()
	for !l.tasks.empty() && !l.tasks.waited {
		l.turn.mail = true // their output is written in this turn
		l.tasks.next()()
		if l.turn.steps >= l.group.bounds.steps || l.Overdue() {
			break
		}
	}
	if !l.tasks.empty() {
		l.ring()
	}
}
