package queues

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

func TestFilterThatCanNeverApply(t *testing.T) {
	f := func(stream api.StreamConfig, consumerFilter, orderBy, want string) {
		t.Helper()
		c := &api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxAckPending: 10, FilterSubject: consumerFilter,
			Metadata: map[string]string{OrderBy: orderBy}}
		s, err := Parse(c)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(s.Idle(&stream, c), "; "); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	plain := api.StreamConfig{Subjects: []string{"orders.>"}}
	transformed := func(source, destination string) api.StreamConfig {
		return api.StreamConfig{Subjects: plain.Subjects, SubjectTransform: &api.SubjectTransform{Source: source, Destination: destination}}
	}
	f(plain, "", "orders.*.>", "")
	f(plain, "", "orders.a.*, order.*.>", `"order.*.>" of the keys matches no subject of the stream`)
	f(plain, "orders.a.*", "orders.b.*", "no subject of the consumer")
	f(api.StreamConfig{Subjects: plain.Subjects, Sources: []*api.StreamSource{{Name: "O"}}}, "", "other.*", "")
	f(transformed("orders.>", "new.>"), "", "new.*", "")
	f(transformed("orders.>", "new.>"), "", "orders.*", "no subject of the stream")
	f(transformed("orders.*", "new.{{split(1,-)}}"), "", "new.*.*, orders.*.*", "")
}
