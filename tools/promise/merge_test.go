package main

import "testing"

func TestMergeKeepsEachDeclarationOnce(t *testing.T) {
	const (
		older = "package promise\nimport a \"x/a\"\n// Package x/a.\n\nvar _ a.Old\nvar _ a.Both\n"
		newer = "package promise\nimport (\nxa \"x/a\"\na \"y/a\"\n)\n// Package x/a.\n\nvar _ xa.Both\nvar _ xa.New\n" +
			"// Package y/a.\n\nvar _ a.Both\n"
		want = header + "import (\n\ta \"x/a\"\n\tya1 \"y/a\"\n)\n\n// Package x/a.\n\nvar _ a.Old\nvar _ a.Both\nvar _ a.New\n\n" +
			"// Package y/a.\n\nvar _ ya1.Both\n"
	)
	got, err := merge([]byte(older), []byte(newer))
	if err != nil || string(got) != want {
		t.Fatalf("%v\n%s", err, got)
	}
	if again, err := merge(got, []byte(newer)); err != nil || string(again) != want {
		t.Errorf("a second merge changes the list: %v\n%s", err, again)
	}
}
