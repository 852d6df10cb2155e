package bundle

import "testing"

func TestNoLoopSendsOnItsOwnConnection(t *testing.T) {
	f := func(owners []int, want ...int) {
		t.Helper()
		s := NewSender(len(want), len(owners), func() {})
		s.AvoidOwners(func(conn int) int { return owners[conn] })
		for loop := range want {
			if conn, _ := s.Message(loop); conn != want[loop] {
				t.Errorf("owners %v: loop %d has the connection %d, want %d", owners, loop, conn, want[loop])
			}
		}
	}
	f([]int{2, 3}, 0, 1, 1, 0)
	f([]int{3, 2}, 0, 1, 0, 1)
	f([]int{2, 2}, 0, 1, 0, 1) // loop 2 has no choice
}
