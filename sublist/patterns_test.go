package sublist

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestPatternsAgreeWithAScan(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func(tokens []string) string {
		parts := make([]string, 1+random.IntN(4))
		for i := range parts {
			parts[i] = tokens[random.IntN(len(tokens))]
		}
		if random.IntN(5) == 0 {
			parts[len(parts)-1] = ">"
		}
		return strings.Join(parts, ".")
	}
	for round := range 200 {
		tokens := strings.Split("* * a b *x >x c d e f g h i j", " ")[:4+round%11]
		var index Patterns
		var all []string
		for range round {
			all = append(all, draw(tokens))
			index.Add(all[len(all)-1])
		}
		for range 100 {
			subject := draw(append(slices.Clip(tokens), ""))
			want := slices.IndexFunc(all, func(pattern string) bool { return SubsetMatch(subject, pattern) })
			if got := FirstCovering(&index, subject); got != want {
				t.Fatalf("%q is covered by %d, want %d of %q", subject, got, want, all)
			}
			if got, want := index.Index(subject), slices.Index(all, subject); got != want {
				t.Fatalf("%q has the number %d, want %d of %q", subject, got, want, all)
			}
			colliding := []int{1000}
			for i, pattern := range all {
				if SubjectsCollide(subject, pattern) {
					colliding = append(colliding, i)
				}
			}
			if got := index.Collides(subject); got != (len(colliding) > 1) {
				t.Fatalf("%q collides with %v, but Collides returns %v", subject, colliding[1:], got)
			}
			if got := index.AppendColliding([]int{1000}, subject); !slices.Equal(got, colliding) {
				t.Fatalf("%q collides with %v, want %v of %q", subject, got, colliding, all)
			}
		}
	}
}
