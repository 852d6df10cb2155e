//go:build kubernetes

package kubernetes

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"peregrine/conformance/harness"
)

// object has the fields that the tests need, of all kinds of objects.
type object struct {
	Metadata struct {
		Namespace, Name, UID string
		Labels               map[string]string
		DeletionTimestamp    time.Time // of a pod: the end of its grace period
	}
	Spec      podSpec
	Data      map[string]string
	Endpoints []struct {
		Addresses  []string
		Hostname   string
		Conditions struct{ Ready bool }
	}
}

func (o *object) key() [2]string { return [2]string{o.Metadata.Namespace, o.Metadata.Name} }

type podSpec struct {
	NodeName                                        string
	InitContainers, Containers, EphemeralContainers []containerSpec
	SecurityContext                                 struct {
		RunAsUser, RunAsGroup, FSGroup int
		FSGroupChangePolicy            string
	}
	Volumes []struct {
		Name                  string
		ConfigMap             struct{ Name string }
		Secret                struct{ SecretName string }
		PersistentVolumeClaim struct{ ClaimName string }
	}
}

type containerSpec struct {
	Name, Image   string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct{ Name, MountPath string }
	Lifecycle    struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
	StartupProbe, ReadinessProbe, LivenessProbe *probe
}

type probe struct {
	HTTPGet                                                              struct{ Path, Port string }
	InitialDelaySeconds, PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

// port returns the number of a named port, or 0.
func (c *containerSpec) port(name string) int {
	for _, p := range c.Ports {
		if p.Name == name {
			return p.ContainerPort
		}
	}
	return 0
}

type fields = map[string]any

var apiClient = sync.OnceValue(func() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(harness.Value(os.ReadFile(inWork("certs", "apiserver.crt"))))
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
})

// request returns the body of a successful response. body may be nil.
func request(method, path string, body fields) (io.ReadCloser, error) {
	var text []byte
	if body != nil {
		text = harness.Value(json.Marshal(body))
	}
	r := harness.Value(http.NewRequest(method, apiURL+path, bytes.NewReader(text)))
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := apiClient().Do(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= 300 {
		defer response.Body.Close()
		text, _ = io.ReadAll(response.Body) // the status is the error
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return response.Body, nil
}

// change reports whether a request has succeeded, and logs its error. The object may have been deleted meanwhile.
func change(method, path string, body fields) bool {
	answer, err := request(method, path, body)
	if err != nil {
		log.Print(err)
		return false
	}
	defer answer.Close()
	_, _ = io.Copy(io.Discard, answer) // this keeps the connection
	return true
}

// A mirror has the current objects of one kind. Any goroutine may use it.
type mirror struct {
	mu      sync.Mutex
	objects map[[2]string]*object // immutable, by namespace and name
}

// watch starts a mirror. path ends with the beginning of a query.
func watch(path string) *mirror {
	m := new(mirror)
	go func() {
		for ; ; time.Sleep(time.Second) {
			log.Printf("the watch of %s has ended: %v", path, m.follow(path))
		}
	}()
	return m
}

// follow lists the objects, and then applies their changes until the API server ends the watch.
func (m *mirror) follow(path string) error {
	listing, err := request(http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer listing.Close()
	var list struct {
		Metadata struct{ ResourceVersion string }
		Items    []*object
	}
	if err := json.NewDecoder(listing).Decode(&list); err != nil {
		return err
	}
	objects := map[[2]string]*object{}
	for _, o := range list.Items {
		objects[o.key()] = o
	}
	m.mu.Lock()
	m.objects = objects
	m.mu.Unlock()

	changes, err := request(http.MethodGet, path+"watch=1&resourceVersion="+list.Metadata.ResourceVersion, nil)
	if err != nil {
		return err
	}
	defer changes.Close()
	for events := json.NewDecoder(changes); ; {
		var event struct {
			Type   string
			Object *object
		}
		if err := events.Decode(&event); err != nil {
			return err
		}
		m.mu.Lock()
		switch event.Type {
		case "ADDED", "MODIFIED":
			m.objects[event.Object.key()] = event.Object
		case "DELETED":
			delete(m.objects, event.Object.key())
		}
		m.mu.Unlock()
	}
}

// get returns nil for a missing object.
func (m *mirror) get(namespace, name string) *object {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.objects[[2]string{namespace, name}]
}

func (m *mirror) all() []*object {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.objects))
}
