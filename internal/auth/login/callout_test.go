package login

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/internal/base/logging"
)

// warnings is a log that keeps warnings and accepts nothing else.
type warnings struct {
	logging.DebugLog
	lines []string
}

func (w *warnings) Warnf(format string, args ...any) {
	w.lines = append(w.lines, fmt.Sprintf(format, args...))
}

// A login that needs the auth callout service is refused if the server stops before the question.
func TestCalloutAfterShutdown(t *testing.T) {
	quit, log := make(chan struct{}), new(warnings)
	close(quit)
	s := &Service{quit: quit, log: log}
	answer := make(chan error, 1)
	s.callout(&operator.Callout{Account: account.Global}, new(account.Client), finding{},
		func(_ *account.Identity, err error) { answer <- err })
	const text = "Authorization callout not available, eventing shut down"
	if d, ok := errors.AsType[*account.Denial](<-answer); !ok || d.Reason != text || !slices.Contains(log.lines, text) {
		t.Errorf("refused with %+v; log %q", d, log.lines)
	}
}
