package system

import "testing"

// A request reaches the servers that all parts of its filter match.
func TestConcerns(t *testing.T) {
	a := New(Config{
		Describe: func() ServerInfo {
			return ServerInfo{Name: "east-1", Host: "10.0.0.1", Domain: "edge", Tags: []string{"ssd", "az:a"}}
		},
		Cluster: func() string { return "east" },
	})
	for options, want := range map[string]bool{
		``:                       true,
		`{}`:                     true,
		`{"server_name":"east"}`: true,
		`{"server_name":"west"}`: false,
		`{"server_name":"east","exact_match":true}`:   false,
		`{"server_name":"east-1","exact_match":true}`: true,
		`{"host":"10.0"}`:                      true,
		`{"cluster":"west"}`:                   false,
		`{"cluster":"east","host":"10.0.0.2"}`: false,
		`{"tags":["SSD"," az:a "]}`:            true,
		`{"tags":["ssd","az:b"]}`:              false,
		`{"domain":"edge"}`:                    true,
		`{"domain":"edg"}`:                     false,
		`{"domain":"hub"}`:                     false,
	} {
		if got, err := a.Concerns([]byte(options)); got != want || err != nil {
			t.Errorf("%s: %v, %v, want %v", options, got, err, want)
		}
	}
	if _, err := a.Concerns([]byte(`{"tags":1}`)); err == nil {
		t.Error("options of a wrong type were taken")
	}
}
