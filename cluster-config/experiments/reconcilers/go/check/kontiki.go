// This file lets `kontiki lab run` call a controller-runtime Reconciler. It needs no changes; main.go names your Reconciler.
//
// The Reconciler gets controller-runtime's own client. Its HTTP requests become lines of JSON on the standard output, which
// Kontiki answers on the standard input.
package main

import (
	"bufio"
	"bytes"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"github.com/google/uuid"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/yaml"
)

// Checker stands for a manager and its controller builder.
type Checker struct {
	// Client reads from caches, as the manager's GetClient does. APIReader reads from the API server, as GetAPIReader does.
	Client    client.Client
	APIReader client.Reader

	scheme  *runtime.Scheme
	mapper  *meta.DefaultRESTMapper
	lines   *lines
	primary client.Object
	watches []watch
	indexes map[string]client.IndexerFunc
}

type watch struct {
	object     client.Object
	handler    handler.EventHandler
	predicates []predicate.Predicate
	// "for" or "owns" if Kontiki can tell by itself whom a change wakes, which saves a call for each change.
	builtIn string
}

// NewChecker connects to Kontiki. The scheme must have all types that the Reconciler uses.
func NewChecker(scheme *runtime.Scheme) *Checker {
	c := &Checker{scheme: scheme, indexes: map[string]client.IndexerFunc{}}
	c.lines = &lines{in: bufio.NewReader(os.Stdin), out: os.Stdout}
	os.Stdout = os.Stderr
	log.SetLogger(logr.Discard())
	start := c.lines.read().Start
	if start == nil {
		fail(errors.New("this program is started by 'kontiki lab run'"))
	}
	var versions []schema.GroupVersion
	for _, one := range start.Kinds {
		versions = append(versions, schema.FromAPIVersionAndKind(one.APIVersion, one.Kind).GroupVersion())
	}
	c.mapper = meta.NewDefaultRESTMapper(slices.Compact(versions))
	for _, one := range start.Kinds {
		kind := schema.FromAPIVersionAndKind(one.APIVersion, one.Kind)
		scope := meta.RESTScopeRoot
		if one.Namespaced {
			scope = meta.RESTScopeNamespace
		}
		resource := kind.GroupVersion().WithResource(one.Resource)
		c.mapper.AddSpecific(kind, resource, kind.GroupVersion().WithResource(strings.ToLower(one.Kind)), scope)
	}
	live := c.newClient(true)
	c.APIReader = live
	c.Client = &cachedClient{Client: c.newClient(false), live: live, checker: c}
	return c
}

// For names the kind that is reconciled.
func (c *Checker) For(object client.Object, predicates ...predicate.Predicate) *Checker {
	c.primary = object
	c.watches = append(c.watches, watch{object, &handler.EnqueueRequestForObject{}, predicates, "for"})
	return c
}

// Owns names a kind whose changes wake the controlling owner. Call For first.
func (c *Checker) Owns(object client.Object, predicates ...predicate.Predicate) *Checker {
	owner := handler.EnqueueRequestForOwner(c.scheme, c.mapper, c.primary, handler.OnlyControllerOwner())
	c.watches = append(c.watches, watch{object, owner, predicates, "owns"})
	return c
}

// Watches names a kind whose changes a handler maps to requests.
func (c *Checker) Watches(object client.Object, with handler.EventHandler, predicates ...predicate.Predicate) *Checker {
	c.watches = append(c.watches, watch{object, with, predicates, ""})
	return c
}

// IndexField adds an index for client.MatchingFields, as the manager's field indexer does.
func (c *Checker) IndexField(object client.Object, field string, extract client.IndexerFunc) *Checker {
	c.indexes[c.kindOf(object).Kind+"List "+field] = extract
	return c
}

// Complete runs the Reconciler whenever Kontiki asks, until its input ends.
func (c *Checker) Complete(reconciler reconcile.Reconciler) {
	random := &seededRandom{lines: c.lines}
	cryptorand.Reader = random
	uuid.SetRand(random)
	c.lines.write(c.hello())
	for {
		input := c.lines.read()
		random.source = nil
		c.lines.begin()
		c.lines.write(map[string]any{"done": c.run(reconciler, input)})
	}
}

func (c *Checker) hello() map[string]any {
	if c.primary == nil {
		fail(errors.New("call For before Complete"))
	}
	nameOf := func(object client.Object) map[string]string {
		apiVersion, kind := c.kindOf(object).ToAPIVersionAndKind()
		return map[string]string{"apiVersion": apiVersion, "kind": kind}
	}
	owns, watches := []any{}, []any{}
	for _, one := range c.watches {
		if one.builtIn == "" || len(one.predicates) > 0 {
			watches = append(watches, nameOf(one.object))
		} else if one.builtIn == "owns" {
			owns = append(owns, nameOf(one.object))
		}
	}
	// Kontiki starts many more processes, and `go run` would look at all sources each time.
	program, err := os.Executable()
	if err != nil {
		fail(err)
	}
	return map[string]any{"for": nameOf(c.primary), "owns": owns, "watches": watches, "again": append([]string{program}, os.Args[1:]...)}
}

func (c *Checker) run(reconciler reconcile.Reconciler, input message) (done map[string]any) {
	// controller-runtime recovers from a panic too, and retries.
	defer func() {
		if cause := recover(); cause != nil {
			done = map[string]any{"error": fmt.Sprint("panic: ", cause)}
		}
	}()
	if input.Event != nil {
		return map[string]any{"wake": c.mapEvent(input.Event)}
	}
	key := types.NamespacedName{Namespace: input.Reconcile.Namespace, Name: input.Reconcile.Name}
	result, err := reconciler.Reconcile(c.lines.context, reconcile.Request{NamespacedName: key})
	if err != nil {
		return map[string]any{"error": err.Error(), "requeue": !errors.Is(err, reconcile.TerminalError(nil))}
	}
	return map[string]any{"requeue": result.RequeueAfter > 0 || result.Requeue} //nolint:staticcheck // Reconcilers still set it.
}

func (c *Checker) mapEvent(change *change) []key {
	var typed unstructured.Unstructured
	must(typed.UnmarshalJSON(change.Object))
	queue := &notedQueue{keys: []key{}}
	ctx := c.lines.context
	for _, one := range c.watches {
		if c.kindOf(one.object) != typed.GroupVersionKind() {
			continue
		}
		decode := func(text []byte) client.Object {
			object := one.object.DeepCopyObject().(client.Object)
			must(json.Unmarshal(text, object))
			return object
		}
		filter := predicate.And(one.predicates...)
		switch object := decode(change.Object); change.Type {
		case "ADDED":
			if created := (event.CreateEvent{Object: object}); filter.Create(created) {
				one.handler.Create(ctx, created, queue)
			}
		case "MODIFIED":
			if updated := (event.UpdateEvent{ObjectOld: decode(change.Old), ObjectNew: object}); filter.Update(updated) {
				one.handler.Update(ctx, updated, queue)
			}
		default:
			if deleted := (event.DeleteEvent{Object: object}); filter.Delete(deleted) {
				one.handler.Delete(ctx, deleted, queue)
			}
		}
	}
	return queue.keys
}

func (c *Checker) kindOf(object runtime.Object) schema.GroupVersionKind {
	kind, err := apiutil.GVKForObject(object, c.scheme)
	if err != nil {
		fail(err)
	}
	return kind
}

func (c *Checker) newClient(isLive bool) client.Client {
	config := &rest.Config{Host: "http://kontiki.invalid", QPS: -1, UserAgent: "reconciler"}
	config.ContentType = runtime.ContentTypeJSON
	options := client.Options{Scheme: c.scheme, Mapper: c.mapper, HTTPClient: &http.Client{Transport: transport{c.lines, isLive}}}
	created, err := client.New(config, options)
	if err != nil {
		fail(err)
	}
	return created
}

// cachedClient adds what a manager's client does without the API server.
type cachedClient struct {
	client.Client
	live    client.Client
	checker *Checker
}

// Get reads unstructured objects from the API server, as a manager's client does by default.
func (c *cachedClient) Get(ctx context.Context, key client.ObjectKey, object client.Object, options ...client.GetOption) error {
	if _, isUnstructured := object.(runtime.Unstructured); isUnstructured {
		return c.live.Get(ctx, key, object, options...)
	}
	if err := c.Client.Get(ctx, key, object, options...); err != nil {
		return err
	}
	// A cache fills in the kind, and Reconcilers rely on that for owner references.
	object.GetObjectKind().SetGroupVersionKind(c.checker.kindOf(object))
	return nil
}

func (c *cachedClient) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	if _, isUnstructured := list.(runtime.Unstructured); isUnstructured {
		return c.live.List(ctx, list, options...)
	}
	given := (&client.ListOptions{}).ApplyOptions(options)
	if err := c.Client.List(ctx, list, &client.ListOptions{Namespace: given.Namespace, LabelSelector: given.LabelSelector}); err != nil {
		return err
	}
	items, err := meta.ExtractList(list)
	if err != nil {
		return err
	}
	if given.FieldSelector != nil {
		for _, term := range given.FieldSelector.Requirements() {
			extract, isIndexed := c.checker.indexes[c.checker.kindOf(list).Kind+" "+term.Field]
			if !isIndexed {
				fail(fmt.Errorf("the Reconciler lists by the field %s; add its index with IndexField", term.Field))
			}
			items = slices.DeleteFunc(items, func(item runtime.Object) bool {
				return !slices.Contains(extract(item.(client.Object)), term.Value)
			})
		}
	}
	if given.Limit > 0 {
		items = items[:min(len(items), int(given.Limit))]
	}
	return meta.SetList(list, items)
}

// DeleteAllOf deletes one object after the other, as the API server does.
func (c *cachedClient) DeleteAllOf(ctx context.Context, object client.Object, options ...client.DeleteAllOfOption) error {
	given := (&client.DeleteAllOfOptions{}).ApplyOptions(options)
	var list unstructured.UnstructuredList
	list.SetGroupVersionKind(c.checker.kindOf(object))
	if err := c.live.List(ctx, &list, &given.ListOptions); err != nil {
		return err
	}
	for i := range list.Items {
		if err := client.IgnoreNotFound(c.live.Delete(ctx, &list.Items[i], &given.DeleteOptions)); err != nil {
			return err
		}
	}
	return nil
}

type transport struct {
	lines  *lines
	isLive bool
}

func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	call := map[string]any{"method": request.Method, "path": request.URL.RequestURI()}
	if request.Method == http.MethodGet {
		call["live"] = t.isLive
	}
	if request.Body != nil {
		defer request.Body.Close()
		body, err := io.ReadAll(request.Body)
		if err == nil && !json.Valid(body) {
			body, err = yaml.YAMLToJSON(body)
		}
		if err != nil {
			return nil, err
		}
		call["body"], call["contentType"] = json.RawMessage(body), request.Header.Get("Content-Type")
	}
	answer := t.lines.ask(call)
	if answer.Abort {
		return nil, context.Canceled
	}
	header := http.Header{"Content-Type": {runtime.ContentTypeJSON}}
	return &http.Response{StatusCode: answer.Code, Header: header, Body: io.NopCloser(bytes.NewReader(answer.Body))}, nil
}

// seededRandom replaces crypto/rand. Kontiki gives each reconcile that draws another seed, and the same one when it repeats it.
type seededRandom struct {
	lines  *lines
	source *rand.ChaCha8
}

func (r *seededRandom) Read(into []byte) (int, error) {
	if r.source == nil {
		var seed [32]byte
		binary.LittleEndian.PutUint64(seed[:], r.lines.ask(map[string]bool{"random": true}).Seed)
		r.source = rand.NewChaCha8(seed)
	}
	return r.source.Read(into)
}

// notedQueue notes what a handler adds. Handlers use nothing else of a queue.
type notedQueue struct {
	workqueue.TypedRateLimitingInterface[reconcile.Request]
	keys []key
}

func (q *notedQueue) Add(request reconcile.Request) {
	q.keys = append(q.keys, key{request.Namespace, request.Name})
}
func (q *notedQueue) AddRateLimited(request reconcile.Request)            { q.Add(request) }
func (q *notedQueue) AddAfter(request reconcile.Request, _ time.Duration) { q.Add(request) }

type key struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

type change struct {
	Type        string
	Object, Old json.RawMessage
}

// message is any line from Kontiki.
type message struct {
	Start *struct {
		Kinds []struct {
			APIVersion, Kind, Resource string
			Namespaced                 bool
		}
	}
	Reconcile key
	Event     *change
	Code      int
	Body      json.RawMessage
	Seed      uint64
	Abort     bool
}

type lines struct {
	in  *bufio.Reader
	out io.Writer
	// The context of the present run. It ends when Kontiki aborts that run.
	context context.Context
	cancel  context.CancelFunc
	turn    sync.Mutex
}

func (l *lines) begin() {
	l.context, l.cancel = context.WithCancel(context.Background())
}

func (l *lines) ask(call any) message {
	l.turn.Lock()
	defer l.turn.Unlock()
	l.write(call)
	answer := l.read()
	if answer.Abort {
		l.cancel()
	}
	return answer
}

func (l *lines) write(value any) {
	text, err := json.Marshal(value)
	must(err)
	fmt.Fprintf(l.out, "kontiki %s\n", text)
}

func (l *lines) read() (line message) {
	text, err := l.in.ReadBytes('\n')
	if err != nil {
		os.Exit(0)
	}
	must(json.Unmarshal(text, &line))
	return line
}

func must(err error) {
	if err != nil {
		fail(err)
	}
}

// fail ends the process, so that the Reconciler cannot take a limit of this file for an answer of the API.
func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
