package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
)

// A table is a generated part of a page.
type table struct {
	name, page string
	reports    string // folder
	generate   func(reportDir string) (string, error)
}

var tables = []table{
	{"headlines", "README.md", "benchmarks/results/readme", headlineTable},
	{"stock", "docs/benchmarks.md", "benchmarks/results", stockTable},
}

func main() {
	if len(os.Args) > 1 {
		text, err := headlineTable(os.Args[1])
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(text)
		return
	}
	for _, t := range tables {
		text, err := t.currentPage("..")
		if err == nil {
			err = os.WriteFile(filepath.Join("..", t.page), []byte(text), 0o644)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

// currentPage returns the table's page in the repository at root, with the table regenerated.
func (t table) currentPage(root string) (string, error) {
	data, err := os.ReadFile(filepath.Join(root, t.page))
	if err != nil {
		return "", err
	}
	begin := "<!-- written by: go -C tools run ./figures (" + t.name + ") -->\n"
	const end = "<!-- end of figures -->\n"
	head, rest, _ := strings.Cut(string(data), begin)
	_, tail, found := strings.Cut(rest, end)
	if !found {
		return "", fmt.Errorf("%s lacks the comments around its %s table", t.page, t.name)
	}
	text, err := t.generate(filepath.Join(root, t.reports))
	if err != nil {
		return "", err
	}
	return head + begin + "\n" + text + "\n\n" + end + tail, nil
}
