package leader

import (
	"math"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// Only a threshold that a push consumer sets has no grace.
func TestInactiveThreshold(t *testing.T) {
	f := func(cfg api.ConsumerConfig, want time.Duration) {
		t.Helper()
		if got := inactiveThreshold(&cfg); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
	const short, grace, usual = 50 * time.Millisecond, 500 * time.Millisecond, api.DefaultInactiveThreshold
	f(api.ConsumerConfig{DeliverSubject: "d", InactiveThreshold: short}, short)
	f(api.ConsumerConfig{DeliverSubject: "d", Durable: "d", InactiveThreshold: usual}, usual)
	f(api.ConsumerConfig{DeliverSubject: "d", InactiveThreshold: usual}, usual+grace)
	f(api.ConsumerConfig{InactiveThreshold: short}, short+grace)
	f(api.ConsumerConfig{InactiveThreshold: math.MaxInt64}, math.MaxInt64)
}
