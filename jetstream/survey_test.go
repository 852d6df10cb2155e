package jetstream

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
)

// TestSurveyAgreesWithReport: a survey of several pieces has the streams and consumers of a
// report, in the same order and with the same figures.
func TestSurveyAgreesWithReport(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{Storage: api.StorageMemory})
	c.create(api.StreamConfig{Name: "COPY", Mirror: &api.StreamSource{Name: "OTHER"}})
	for i := range 5 {
		c.stored(fmt.Sprint("S.", i%2), "payload")
	}
	for i := range surveyPiece + 1 {
		c.consumer("BIG", fmt.Sprint("c", i), api.ConsumerConfig{FilterSubject: fmt.Sprint("S.", i%3), MemoryStorage: true})
	}
	js := c.js.Load()
	var got, want []string
	for _, s := range js.Survey().Streams {
		got = append(got, fmt.Sprint(s.Name, s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq, s.NumSubjects, len(s.Origins) > 0))
		for _, c := range s.Consumers {
			got = append(got, fmt.Sprint(c.Name, " ", c.Pending, c.Delivered.Stream))
		}
	}
	for _, s := range js.Report(ReportQuery{Accounts: true, Streams: true, Consumers: true})[0].Streams {
		want = append(want, fmt.Sprint(s.Name, s.State.Msgs, s.State.Bytes, s.State.FirstSeq, s.State.LastSeq, s.State.NumSubjects,
			s.Mirror != nil))
		for _, c := range s.Consumers {
			want = append(want, fmt.Sprint(c.Name, " ", c.NumPending, c.Delivered.Stream))
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || len(got) != 3+surveyPiece+1 {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
