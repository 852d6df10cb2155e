package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnImportAllocatesTheSameAtAnySize(t *testing.T) {
	allocationsForOne := func(n int) float64 {
		var exports, imports strings.Builder
		for i := range n {
			fmt.Fprintf(&exports, "{stream: s.%d.*}, {service: r.%[1]d.*}\n", i)
			fmt.Fprintf(&imports, "{stream: {account: A, subject: s.%d.*}}, {service: {account: A, subject: r.%[1]d.*}}\n", i)
		}
		text := fmt.Sprintf("accounts { A { exports: [%s] }, B { imports: [%s] } }", &exports, &imports)
		return testing.AllocsPerRun(1, func() {
			if _, _, err := Parse(text, "imports.conf", Env{}); err != nil {
				t.Fatal(err)
			}
		}) / float64(n)
	}
	if few, many := allocationsForOne(50), allocationsForOne(500); many > 1.5*few {
		t.Errorf("%.0f allocations for one of 50 imports, %.0f for one of 500", few, many)
	}
}
