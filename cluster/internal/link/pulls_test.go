package link

import "testing"

func TestPullersExpireWithTheirLastRequest(t *testing.T) {
	const pullers, most = 6, 4
	var f forwardedPulls
	for i := range int64(pullers) {
		from := f.find(pullKey{from: uint64(i)}, most)
		from.pulls[0] = pull{reply: []byte("first")}
		from.pulls[1] = pull{reply: []byte("last"), at: i}
	}
	for expired := range pullers + 1 {
		f.expire(int64(pullMemory) + int64(expired) - 1)
		if left := len(f.recent) + len(f.older); left != pullers-expired {
			t.Errorf("%d pullers are left, want %d", left, pullers-expired)
		}
	}
}
