package mqtt

import (
	"fmt"
	"testing"
)

func TestAppendSize(t *testing.T) {
	for n := range uint(1100) {
		if got := string(appendSize([]byte("x"), n)); got != fmt.Sprint("x", n) {
			t.Errorf("%d becomes %q", n, got)
		}
	}
}
