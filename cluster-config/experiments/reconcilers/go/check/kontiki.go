//go:build go1.23

// This file lets `kontiki lab run` call the controllers of a controller-runtime operator. It needs no changes; main.go sets
// them up. It is one file so that it is easy to copy. Its parts are the checker, the manager, the client and the lines.
//
// The operator gets controller-runtime's own manager and client. Their HTTP requests become lines of JSON on the standard
// output, which Kontiki answers on the standard input. With the argument `cluster`, it runs against $KUBECONFIG instead.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	"github.com/google/uuid"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	builtin "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/yaml"
)

// Checker stands for a running manager: Kontiki tells it when to call a handler or a Reconciler.
type Checker struct {
	// Client reads from caches, as the manager's GetClient does. APIReader reads from the API server, as GetAPIReader does.
	Client    client.Client
	APIReader client.Reader

	scheme      *runtime.Scheme
	mapper      *meta.DefaultRESTMapper
	lines       *lines
	kinds       []servedKind
	version     json.RawMessage
	host        string
	kubeconfig  *os.File
	controllers []*checkedController
	described   checkedController // by For, Owns and Watches
	indexes     map[string]client.IndexerFunc
	uncached    map[schema.GroupKind]client.Object
	webhooks    *http.ServeMux
	idle        []string // the parts of the operator that do not run here

	cachesUnstructured bool
	serviceAccount     map[string]string
}

type checkedController struct {
	name       string
	reconciler reconcile.Reconciler
	primary    client.Object
	watches    []watch
	// A channel or the like may wake it at any time.
	hasOtherSource bool
	// The sources that a manager's controller has registered, and their number at the start.
	sources     reflect.Value
	sourceCount int
}

// The types of handlers and predicates depend on the watched type and on the version of controller-runtime.
type watch struct {
	object              client.Object
	handler, predicates reflect.Value
}

// NewChecker connects to Kontiki. The scheme must have all types that the operator uses.
func NewChecker(scheme *runtime.Scheme) *Checker {
	c := &Checker{scheme: scheme, indexes: map[string]client.IndexerFunc{}, uncached: map[schema.GroupKind]client.Object{}}
	if isOnCluster() {
		log.SetLogger(funcr.New(func(name, line string) { fmt.Fprintln(os.Stderr, name, line) }, funcr.Options{}))
		return c
	}
	c.lines = &lines{in: bufio.NewReader(os.Stdin), out: os.Stdout}
	os.Stdout = os.Stderr
	log.SetLogger(logr.New(log.NullLogSink{}))
	start := c.lines.read().Start
	if start == nil {
		fail(errors.New("this program is started by 'kontiki lab run'"))
	}
	c.kinds, c.version = append(start.Kinds, start.OtherVersions...), start.Version
	c.mapper = meta.NewDefaultRESTMapper(c.groupVersions())
	for _, one := range c.kinds {
		scope := meta.RESTScopeRoot
		if one.Namespaced {
			scope = meta.RESTScopeNamespace
		}
		version := one.name().GroupVersion()
		c.mapper.AddSpecific(one.name(), version.WithResource(one.Resource), version.WithResource(strings.ToLower(one.Kind)), scope)
	}
	c.replaceKubeconfig()
	live := c.newClient(true)
	c.APIReader = live
	c.Client = &cachedClient{Client: c.newClient(false), live: live, checker: c}
	return c
}

// Uncached names the kinds that Client reads from the API server, as DisableFor does in a manager's options.
func (c *Checker) Uncached(objects ...client.Object) *Checker {
	for _, object := range objects {
		c.uncached[c.kindOf(object).GroupKind()] = object
	}
	return c
}

// CacheUnstructured lets Client read unstructured objects from caches too, as Unstructured does in a manager's options.
func (c *Checker) CacheUnstructured() *Checker {
	c.cachesUnstructured = true
	return c
}

// ServiceAccount names the account as which webhooks see the operator's own writes. By default it is that of config/default.
func (c *Checker) ServiceAccount(namespace, name string) *Checker {
	c.serviceAccount = map[string]string{"namespace": namespace, "name": name}
	return c
}

// For names the kind that is reconciled. With Owns, Watches and Complete, it describes a controller without a manager.
func (c *Checker) For(object client.Object, predicates ...predicate.Predicate) *Checker {
	if isOnCluster() {
		fail(errors.New("a cluster needs Manager and SetupWithManager; use those, or let 'run' start your operator's own main"))
	}
	c.described.primary = object
	return c.Watches(object, &handler.EnqueueRequestForObject{}, predicates...)
}

// Owns names a kind whose changes wake the controlling owner. Call For first.
func (c *Checker) Owns(object client.Object, predicates ...predicate.Predicate) *Checker {
	owner, err := c.mapper.RESTMapping(c.kindOf(c.described.primary).GroupKind())
	must(err)
	c.described.watches = append(c.described.watches, watch{object, reflect.ValueOf(ownerHandler{owner}), reflect.ValueOf(predicates)})
	return c
}

// Watches names a kind whose changes a handler maps to requests.
func (c *Checker) Watches(object client.Object, with handler.EventHandler, predicates ...predicate.Predicate) *Checker {
	c.described.watches = append(c.described.watches, watch{object, reflect.ValueOf(with), reflect.ValueOf(predicates)})
	return c
}

// IndexField adds an index for client.MatchingFields, as the manager's field indexer does.
func (c *Checker) IndexField(object client.Object, field string, extract client.IndexerFunc) *Checker {
	c.indexes[c.kindOf(object).GroupKind().String()+" "+field] = extract
	return c
}

// Complete runs the Reconciler whenever Kontiki asks, until its input ends.
func (c *Checker) Complete(reconciler reconcile.Reconciler) {
	if c.described.primary == nil {
		fail(errors.New("call For before Complete"))
	}
	c.described.name, c.described.reconciler = "reconciler", reconciler
	c.controllers = append(c.controllers, &c.described)
	c.serve()
}

func (c *Checker) serve() {
	random := &seededRandom{lines: c.lines}
	cryptorand.Reader = random
	uuid.SetRand(random)
	for reply := c.hello(); ; {
		input, ctx := c.lines.nextRun(reply)
		random.reset()
		goroutines := goruntime.NumGoroutine()
		reply = map[string]any{"done": c.run(ctx, input)}
		c.lines.awaitGoroutines(goroutines)
	}
}

func (c *Checker) hello() map[string]any {
	nameOf := func(kind schema.GroupVersionKind) map[string]string {
		return map[string]string{"apiVersion": kind.GroupVersion().String(), "kind": kind.Kind}
	}
	controllers, watches := []any{}, []any{}
	for _, one := range c.controllers {
		entry := map[string]any{"name": one.name}
		if one.primary != nil {
			entry["for"] = nameOf(c.kindOf(one.primary))
		}
		controllers = append(controllers, entry)
		for _, watched := range one.watches {
			watches = append(watches, nameOf(c.kindOf(watched.object)))
		}
	}
	// Kontiki starts many more processes, and `go run` would look at all sources each time.
	program, err := os.Executable()
	must(err)
	if c.serviceAccount == nil {
		c.ServiceAccount(declaredServiceAccount())
	}
	return map[string]any{
		"serviceAccount": c.serviceAccount,
		"controllers":    controllers,
		"watches":        watches,
		"mutates":        c.listWebhooks("mutate"),
		"validates":      c.listWebhooks("validate"),
		"idle":           append([]string{}, c.idle...),
		"again":          append([]string{program}, os.Args[1:]...),
	}
}

func (c *Checker) run(ctx context.Context, input message) (done map[string]any) {
	// controller-runtime recovers from a panic too, and retries.
	defer func() {
		if cause := recover(); cause != nil {
			done = map[string]any{"error": fmt.Sprint("panic: ", cause)}
		}
	}()
	if input.Event != nil {
		return map[string]any{"wake": c.mapEvent(ctx, input.Event)}
	}
	if input.Request != nil {
		return c.admit(input)
	}
	one := c.controllers[input.Reconcile.Controller]
	name := types.NamespacedName{Namespace: input.Reconcile.Namespace, Name: input.Reconcile.Name}
	result, err := one.reconciler.Reconcile(ctx, reconcile.Request{NamespacedName: name})
	if err != nil {
		// reconcile.TerminalError does not exist before 0.15.
		return map[string]any{"error": err.Error(), "requeue": !strings.Contains(err.Error(), "terminal error: ")}
	}
	// Kontiki does not know of a watch that was added later, either.
	mayBeWoken := one.hasOtherSource || (one.sources.IsValid() && one.sources.Len() > one.sourceCount)
	return map[string]any{"requeue": result.RequeueAfter > 0 || result.Requeue || mayBeWoken} //nolint:staticcheck // Reconcilers still set it.
}

func (c *Checker) mapEvent(ctx context.Context, change *change) []key {
	var changed metav1.TypeMeta
	must(json.Unmarshal(change.Object, &changed))
	keys := []key{}
	for index, one := range c.controllers {
		for _, watched := range one.watches {
			if kind := c.kindOf(watched.object); kind.GroupKind() == changed.GroupVersionKind().GroupKind() {
				watched.notify(ctx, kind, change, func(request reconcile.Request) {
					keys = append(keys, key{request.Namespace, request.Name, index})
				})
			}
		}
	}
	return keys
}

func (w watch) notify(ctx context.Context, kind schema.GroupVersionKind, change *change, wake func(reconcile.Request)) {
	verb := map[string]string{"ADDED": "Create", "MODIFIED": "Update", "DELETED": "Delete"}[change.Type]
	// Its parameters are a context (since 0.15), the event and the queue.
	handle := w.handler.MethodByName(verb)
	count := handle.Type().NumIn()
	happened := reflect.New(handle.Type().In(count - 2)).Elem()
	for name, text := range map[string][]byte{"Object": change.Object, "ObjectNew": change.Object, "ObjectOld": change.Old} {
		if field := happened.FieldByName(name); field.IsValid() {
			object := w.object.DeepCopyObject()
			must(json.Unmarshal(text, object))
			object.GetObjectKind().SetGroupVersionKind(kind)
			field.Set(reflect.ValueOf(object))
		}
	}
	for i := range w.predicates.Len() {
		if !w.predicates.Index(i).MethodByName(verb).Call([]reflect.Value{happened})[0].Bool() {
			return
		}
	}
	queue := reflect.ValueOf(requestQueue(wake))
	if !queue.Type().AssignableTo(handle.Type().In(count - 1)) {
		queue = reflect.ValueOf(notedQueue[any](func(item any) { wake(item.(reconcile.Request)) })) // before 0.19
	}
	handle.Call([]reflect.Value{reflect.ValueOf(ctx), happened, queue}[3-count:])
}

func (c *Checker) kindOf(object runtime.Object) schema.GroupVersionKind {
	kind, err := apiutil.GVKForObject(object, c.scheme)
	must(err)
	return kind
}

// notedQueue is a work queue that only reports what a handler adds.
type notedQueue[T any] func(T)
type requestQueue = notedQueue[reconcile.Request]

func (add notedQueue[T]) Add(item T)                       { add(item) }
func (add notedQueue[T]) AddRateLimited(item T)            { add(item) }
func (add notedQueue[T]) AddAfter(item T, _ time.Duration) { add(item) }
func (notedQueue[T]) Get() (item T, isShutDown bool)       { return item, true }
func (notedQueue[T]) Len() int                             { return 0 }
func (notedQueue[T]) NumRequeues(T) int                    { return 0 }
func (notedQueue[T]) Done(T)                               {}
func (notedQueue[T]) Forget(T)                             {}
func (notedQueue[T]) ShutDown()                            {}
func (notedQueue[T]) ShutDownWithDrain()                   {}
func (notedQueue[T]) ShuttingDown() bool                   { return false }

// ownerHandler is handler.EnqueueRequestForOwner, which is a type in some versions and a function in others.
type ownerHandler struct{ owner *meta.RESTMapping }

func (h ownerHandler) Create(e event.CreateEvent, q requestQueue) { h.wake(q, e.Object) }
func (h ownerHandler) Update(e event.UpdateEvent, q requestQueue) {
	h.wake(q, e.ObjectOld, e.ObjectNew)
}
func (h ownerHandler) Delete(e event.DeleteEvent, q requestQueue) { h.wake(q, e.Object) }

func (h ownerHandler) wake(queue requestQueue, objects ...client.Object) {
	for _, object := range objects {
		owner := metav1.GetControllerOf(object)
		if owner == nil || schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind() != h.owner.GroupVersionKind.GroupKind() {
			continue
		}
		name := types.NamespacedName{Name: owner.Name}
		if h.owner.Scope == meta.RESTScopeNamespace {
			name.Namespace = object.GetNamespace()
		}
		queue.Add(reconcile.Request{NamespacedName: name})
	}
}

// The manager.

// Manager returns a manager for SetupWithManager. Its Start runs the controllers whenever Kontiki asks, and never returns.
func (c *Checker) Manager() manager.Manager {
	if isOnCluster() {
		return c.managerOnCluster()
	}
	idle, err := cache.New(c.newConfig(true), cache.Options{Scheme: c.scheme, Mapper: c.mapper})
	must(err)
	return &checkedManager{Manager: c.idleManager(c.newConfig(true), c.mapper, c.Client, checkedCache{idle, c.Client, c}), checker: c}
}

// idleManager returns a manager that hands out the given parts, and is never started.
func (c *Checker) idleManager(server *rest.Config, mapper meta.RESTMapper, reader client.Client, informers cache.Cache) manager.Manager {
	options := c.managerOptions()
	alwaysReturn(&options.MapperProvider, mapper)
	alwaysReturn(&options.NewClient, reader)
	alwaysReturn(&options.NewCache, informers)
	created, err := manager.New(server, options)
	must(err)
	return created
}

// managerOptions turns the metrics off, since several instances run at once. Before 0.16, even an idle manager opens that port.
func (c *Checker) managerOptions() manager.Options {
	options := manager.Options{Scheme: c.scheme}
	address := fieldOf(reflect.ValueOf(&options), "MetricsBindAddress")
	if !address.IsValid() {
		address = fieldOf(fieldOf(reflect.ValueOf(&options), "Metrics"), "BindAddress")
	}
	address.SetString("0")
	return options
}

func isOnCluster() bool { return slices.Contains(os.Args[1:], "cluster") }

// managerOnCluster keeps webhooks in an idle manager, since no cluster could call them without a certificate.
func (c *Checker) managerOnCluster() manager.Manager {
	server, err := config.GetConfig()
	must(err)
	options := c.managerOptions()
	uncached := fieldOf(reflect.ValueOf(&options), "ClientDisableCacheFor")
	if !uncached.IsValid() {
		field := fieldOf(fieldOf(reflect.ValueOf(&options), "Client"), "Cache")
		field.Set(reflect.New(field.Type().Elem()))
		fieldOf(field, "Unstructured").SetBool(c.cachesUnstructured)
		uncached = fieldOf(field, "DisableFor")
	}
	for _, object := range c.uncached {
		uncached.Set(reflect.Append(uncached, reflect.ValueOf(object)))
	}
	running, err := manager.New(server, options)
	must(err)
	c.Client, c.APIReader = running.GetClient(), running.GetAPIReader()
	return clusterManager{c.idleManager(server, running.GetRESTMapper(), c.Client, running.GetCache()), running}
}

type clusterManager struct {
	manager.Manager
	running manager.Manager
}

func (m clusterManager) Add(one manager.Runnable) error  { return m.running.Add(one) }
func (m clusterManager) Start(ctx context.Context) error { return m.running.Start(ctx) }

// alwaysReturn sets a constructor, whatever its parameters are in this version.
func alwaysReturn(constructor, result any) {
	field := reflect.ValueOf(constructor).Elem()
	field.Set(reflect.MakeFunc(field.Type(), func([]reflect.Value) []reflect.Value {
		return []reflect.Value{reflect.ValueOf(result), reflect.Zero(field.Type().Out(1))}
	}))
}

type checkedManager struct {
	manager.Manager
	checker *Checker
	added   []manager.Runnable
}

func (m *checkedManager) Add(one manager.Runnable) error {
	m.added = append(m.added, one)
	return m.Manager.Add(one)
}

func (m *checkedManager) Start(context.Context) error {
	c := m.checker
	for _, one := range m.added {
		if reconciler, is := one.(reconcile.Reconciler); is {
			c.addController(reconciler)
		} else if own, is := one.(cache.Cache); !is || !m.replaceCache(own) {
			c.idle = append(c.idle, fmt.Sprintf("%T", one))
		}
	}
	if len(c.controllers) == 0 {
		return errors.New("the manager has no controller of reconcile.Request; call SetupWithManager before Start")
	}
	server := reflect.ValueOf(m.GetWebhookServer())
	if mux := fieldOf(server, "webhookMux", "WebhookMux"); mux.IsValid() {
		c.webhooks = mux.Interface().(*http.ServeMux)
	}
	c.noteIdleWebhooks(server)
	c.serve()
	return nil
}

// replaceCache lets the controllers read Kontiki's caches instead of one that the operator has made, which is never started.
// It returns false if none of them has that cache in a field.
func (m *checkedManager) replaceCache(own cache.Cache) bool {
	const depthMax = 6
	replacement := reflect.ValueOf(checkedCache{own, m.checker.Client, m.checker})
	isReplaced := false
	var search func(value reflect.Value, depth int)
	search = func(value reflect.Value, depth int) {
		for value.Kind() == reflect.Interface || value.Kind() == reflect.Pointer {
			value = value.Elem()
		}
		if value.Kind() != reflect.Struct || !value.CanAddr() || depth == depthMax {
			return
		}
		for i := range value.NumField() {
			field := reflect.NewAt(value.Field(i).Type(), value.Field(i).Addr().UnsafePointer()).Elem()
			if field.Kind() == reflect.Interface && field.Interface() == any(own) && replacement.Type().AssignableTo(field.Type()) {
				field.Set(replacement)
				isReplaced = true
			} else {
				search(field, depth+1)
			}
		}
	}
	for _, one := range m.added {
		if _, is := one.(reconcile.Reconciler); is {
			search(fieldOf(reflect.ValueOf(one), "Do"), 0)
		}
	}
	return isReplaced
}

// addController reads the sources that a controller keeps for its start. Informers that record their handlers would need no
// private field. But they get them only from a started controller, whose own workers and timers would then reconcile.
func (c *Checker) addController(reconciler reconcile.Reconciler) {
	sources := fieldOf(reflect.ValueOf(reconciler), "startWatches")
	if !sources.IsValid() {
		fail(fmt.Errorf("cannot read what %T watches; describe it with For, Owns, Watches and Complete", reconciler))
	}
	name := fieldOf(reflect.ValueOf(reconciler), "Name").String()
	one := &checkedController{name: name, reconciler: reconciler, sources: sources, sourceCount: sources.Len()}
	for i := range sources.Len() {
		entry := sources.Index(i)
		source := entry
		if inner := fieldOf(entry, "src"); inner.IsValid() { // before 0.18
			source = inner
		}
		kind, with := fieldOf(source, "Type"), fieldOf(entry, "Handler", "handler")
		if !kind.IsValid() || !with.IsValid() {
			one.hasOtherSource = true
			c.idle = append(c.idle, fmt.Sprintf("a source of %s that is no watch", name))
			continue
		}
		object := kind.Interface().(client.Object)
		if one.primary == nil && strings.Contains(fmt.Sprintf("%T", with.Interface()), "EnqueueRequestForObject") {
			one.primary = object
		}
		one.watches = append(one.watches, watch{object, with, fieldOf(entry, "Predicates", "predicates")})
	}
	c.controllers = append(c.controllers, one)
}

// fieldOf returns the first of these fields that a struct has, even a private one; otherwise the zero Value.
func fieldOf(value reflect.Value, names ...string) reflect.Value {
	for value.Kind() == reflect.Interface || value.Kind() == reflect.Pointer {
		value = value.Elem()
	}
	if value.Kind() != reflect.Struct || !value.CanAddr() {
		return reflect.Value{}
	}
	for _, name := range names {
		if field := value.FieldByName(name); field.IsValid() {
			return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
		}
	}
	return reflect.Value{}
}

type checkedCache struct {
	cache.Informers
	client.Reader
	checker *Checker
}

func (checkedCache) WaitForCacheSync(context.Context) bool { return true }

func (c checkedCache) IndexField(_ context.Context, object client.Object, field string, extract client.IndexerFunc) error {
	c.checker.IndexField(object, field, extract)
	return nil
}

type checkedWebhook struct {
	APIVersion string   `json:"apiVersion"`
	Kind       string   `json:"kind"`
	Path       string   `json:"path"`
	Operations []string `json:"operations"`
}

// listWebhooks returns the registered webhooks of one sort, "mutate" or "validate". Kubebuilder's manifests say what each is for.
// Without them, a webhook at the builder's path gets creates, and for a custom kind updates too.
func (c *Checker) listWebhooks(sort string) []checkedWebhook {
	found := []checkedWebhook{}
	declared := declaredWebhooks()
	for _, one := range c.kinds {
		kind := one.name()
		add := func(path string, operations []string) {
			operations = slices.DeleteFunc([]string{"CREATE", "UPDATE"}, func(name string) bool { return !allows(operations, name) })
			if c.webhookAt(path) != nil && len(operations) > 0 {
				found = append(found, checkedWebhook{one.APIVersion, one.Kind, path, operations})
			}
		}
		usual := fmt.Sprintf("/%s-%s-%s-%s", sort, strings.ReplaceAll(kind.Group, ".", "-"), kind.Version, strings.ToLower(kind.Kind))
		isDeclared := false
		for _, hook := range declared {
			isDeclared = isDeclared || hook.ClientConfig.Service.Path == usual
			for _, rule := range hook.Rules {
				if hook.sort == sort && allows(rule.APIGroups, kind.Group) && allows(rule.APIVersions, kind.Version) && slices.Contains(rule.Resources, one.Resource) {
					add(hook.ClientConfig.Service.Path, rule.Operations)
				}
			}
		}
		if !isDeclared && builtinKinds.Recognizes(kind) {
			add(usual, []string{"CREATE"})
		} else if !isDeclared {
			add(usual, []string{"*"})
		}
	}
	return found
}

// Operators add their own kinds to client-go's scheme.
var builtinKinds = func() *runtime.Scheme {
	kinds := runtime.NewScheme()
	must(builtin.AddToScheme(kinds))
	return kinds
}()

func allows(names []string, name string) bool {
	return slices.Contains(names, name) || slices.Contains(names, "*")
}

type declaredWebhook struct {
	sort         string
	ClientConfig struct{ Service struct{ Path string } }
	Rules        []struct{ APIGroups, APIVersions, Resources, Operations []string }
}

func declaredWebhooks() (all []declaredWebhook) {
	usual, _ := filepath.Glob("../config/webhook/manifests*.yaml")
	nested, _ := filepath.Glob("../config/*/webhook/manifests*.yaml")
	for _, file := range append(usual, nested...) {
		text, err := os.ReadFile(file)
		must(err)
		for _, document := range regexp.MustCompile(`(?m)^---.*$`).Split(string(text), -1) {
			var configuration struct {
				Kind     string
				Webhooks []declaredWebhook
			}
			must(yaml.Unmarshal([]byte(document), &configuration))
			for _, hook := range configuration.Webhooks {
				hook.sort = map[string]string{"MutatingWebhookConfiguration": "mutate", "ValidatingWebhookConfiguration": "validate"}[configuration.Kind]
				all = append(all, hook)
			}
		}
	}
	return all
}

func declaredServiceAccount() (namespace, name string) {
	var kustomization struct{ Namespace, NamePrefix string }
	if text, err := os.ReadFile("../config/default/kustomization.yaml"); err == nil {
		_ = yaml.Unmarshal(text, &kustomization) // A template is no YAML, and leaves the defaults.
	}
	return cmp.Or(kustomization.Namespace, "system"), kustomization.NamePrefix + "controller-manager"
}

func (c *Checker) webhookAt(path string) http.Handler {
	if c.webhooks == nil || !strings.HasPrefix(path, "/") {
		return nil
	}
	if found, pattern := c.webhooks.Handler(httptest.NewRequest(http.MethodPost, path, nil)); pattern == path {
		return found
	}
	return nil
}

// noteIdleWebhooks names those that are registered and get nothing, since the reconciler may rely on them.
func (c *Checker) noteIdleWebhooks(server reflect.Value) {
	registered := fieldOf(server, "webhooks")
	if !registered.IsValid() {
		return
	}
	used := append(c.listWebhooks("mutate"), c.listWebhooks("validate")...)
	var idle []string
	for _, key := range registered.MapKeys() {
		if path := key.String(); path != "/convert" && !slices.ContainsFunc(used, func(one checkedWebhook) bool { return one.Path == path }) {
			idle = append(idle, "the webhook at "+path)
		}
	}
	slices.Sort(idle)
	c.idle = append(c.idle, idle...)
}

func (c *Checker) admit(input message) map[string]any {
	input.Request["object"], input.Request["oldObject"] = append(input.Admit, input.Validate...), input.Old
	review := toJSON(map[string]any{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": input.Request})
	request, recorder := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(review)), httptest.NewRecorder()
	request.Header.Set("Content-Type", runtime.ContentTypeJSON)
	c.webhookAt(input.Path).ServeHTTP(recorder, request)
	var answer struct {
		Response struct {
			Allowed bool
			Patch   []byte
			Status  metav1.Status
		}
	}
	must(json.Unmarshal(recorder.Body.Bytes(), &answer))
	if status := answer.Response.Status; !answer.Response.Allowed {
		// Before 0.15, a denial has its text in the reason.
		return map[string]any{"error": cmp.Or(status.Message, string(status.Reason), "denied")}
	}
	return map[string]any{"patch": json.RawMessage(answer.Response.Patch)}
}

// The client.

func (c *Checker) newConfig(isLive bool) *rest.Config {
	config := &rest.Config{Host: c.host, QPS: -1, UserAgent: "reconciler", Transport: transport{c, isLive}}
	config.ContentType = runtime.ContentTypeJSON
	return config
}

func (c *Checker) newClient(isLive bool) client.Client {
	created, err := client.New(c.newConfig(isLive), client.Options{Scheme: c.scheme, Mapper: c.mapper})
	must(err)
	return created
}

// replaceKubeconfig serves an operator that loads a configuration of its own, which would otherwise act on your real cluster.
func (c *Checker) replaceKubeconfig() {
	server := httptest.NewUnstartedServer(transport{c, true})
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	c.host = server.URL
	file, err := os.CreateTemp("", "kontiki")
	must(err)
	// This process ends by SIGKILL, and cannot remove the file then.
	must(os.Remove(file.Name()))
	const text = "current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\nclusters: [{name: a, cluster: {server: %q}}]"
	_, err = file.WriteAt(fmt.Appendf(nil, text, c.host), 0)
	must(err)
	c.kubeconfig = file
	must(os.Setenv("KUBECONFIG", fmt.Sprint("/dev/fd/", file.Fd())))
	must(os.Unsetenv("KUBERNETES_SERVICE_HOST"))
}

// cachedClient adds what a manager's client does without the API server.
type cachedClient struct {
	client.Client
	live    client.Client
	checker *Checker
}

// cachedKindOf returns false for what a manager's client reads from the API server: by default, unstructured objects.
// But only a cache has the operator's indexes, so one that selects by them must have it.
func (c *cachedClient) cachedKindOf(object runtime.Object, selector fields.Selector) (schema.GroupVersionKind, bool) {
	kind := object.GetObjectKind().GroupVersionKind()
	_, isUnstructured := object.(runtime.Unstructured)
	if !isUnstructured {
		kind = c.checker.kindOf(object)
	}
	if meta.IsListType(object) {
		kind.Kind = strings.TrimSuffix(kind.Kind, "List")
	}
	isIndexed := func(term fields.Requirement) bool {
		return c.checker.indexes[kind.GroupKind().String()+" "+term.Field] != nil
	}
	if isUnstructured && !c.checker.cachesUnstructured {
		return kind, selector != nil && slices.ContainsFunc(selector.Requirements(), isIndexed)
	}
	return kind, c.checker.uncached[kind.GroupKind()] == nil
}

func (c *cachedClient) Get(ctx context.Context, key client.ObjectKey, object client.Object, _ ...client.GetOption) error {
	kind, isCached := c.cachedKindOf(object, nil)
	if !isCached {
		return c.live.Get(ctx, key, object)
	}
	mapping, err := c.checker.mapper.RESTMapping(kind.GroupKind(), kind.Version)
	if err != nil {
		return err
	}
	if key.Name == "" || (key.Namespace == "" && mapping.Scope == meta.RESTScopeNamespace) {
		return apierrors.NewNotFound(mapping.Resource.GroupResource(), key.Name)
	}
	found := emptyLike(object, kind)
	if err := c.Client.Get(ctx, key, found); err != nil {
		return err
	}
	// A cache replaces the whole object. It fills in the kind, and Reconcilers rely on that for owner references.
	found.GetObjectKind().SetGroupVersionKind(kind)
	reflect.ValueOf(object).Elem().Set(reflect.ValueOf(found).Elem())
	return nil
}

func (c *cachedClient) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	given := (&client.ListOptions{}).ApplyOptions(options)
	kind, isCached := c.cachedKindOf(list, given.FieldSelector)
	if !isCached {
		return c.live.List(ctx, list, options...)
	}
	found := emptyLike(list, c.checker.kindOf(list))
	if err := c.Client.List(ctx, found, &client.ListOptions{Namespace: given.Namespace, LabelSelector: given.LabelSelector}); err != nil {
		return err
	}
	items, err := meta.ExtractList(found)
	if err != nil {
		return err
	}
	for _, item := range items {
		item.GetObjectKind().SetGroupVersionKind(kind)
	}
	if given.FieldSelector != nil {
		for _, term := range given.FieldSelector.Requirements() {
			extract, isIndexed := c.checker.indexes[kind.GroupKind().String()+" "+term.Field]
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

func emptyLike[T runtime.Object](object T, kind schema.GroupVersionKind) T {
	empty := reflect.New(reflect.TypeOf(object).Elem()).Interface().(T)
	empty.GetObjectKind().SetGroupVersionKind(kind)
	return empty
}

type transport struct {
	checker *Checker
	isLive  bool
}

var (
	eventsPath     = regexp.MustCompile(`^/(api|apis/events\.k8s\.io)/\w+/namespaces/[^/]+/events(/|$)`)
	discoveryPath  = regexp.MustCompile(`^/(version|api(/\w+)?|apis(/[^/]+/\w+)?)$`)
	collectionPath = regexp.MustCompile(`^/(api|apis/[^/]+)/\w+(/namespaces/[^/]+)?/[^/]+$`)
)

func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	answer := t.answer(request)
	if answer.Abort {
		return nil, context.Canceled
	}
	header := http.Header{"Content-Type": {runtime.ContentTypeJSON}}
	return &http.Response{StatusCode: answer.Code, Header: header, Body: io.NopCloser(bytes.NewReader(answer.Body))}, nil
}

func (t transport) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	answer := t.answer(request)
	if answer.Abort {
		answer.Code = http.StatusServiceUnavailable
	}
	response.Header().Set("Content-Type", runtime.ContentTypeJSON)
	response.WriteHeader(answer.Code)
	_, _ = response.Write(answer.Body) // A client that has left needs no answer.
}

func (t transport) answer(request *http.Request) message {
	path, body := request.URL.Path, bodyOf(request)
	call := map[string]any{"method": request.Method, "path": request.URL.RequestURI()}
	// Clients remember discovery, and recorders send Events in the background, so neither is a part of one reconcile.
	switch {
	case discoveryPath.MatchString(path):
		return t.checker.discover(path)
	case request.Method == http.MethodGet:
		call["live"] = t.isLive
	case eventsPath.MatchString(path):
		return message{Code: http.StatusOK, Body: body}
	case request.Method == http.MethodDelete && collectionPath.MatchString(path):
		return t.deleteCollection(request, body)
	case body != nil:
		call["body"], call["contentType"] = body, request.Header.Get("Content-Type")
	}
	return t.checker.lines.ask(call)
}

// deleteCollection deletes one object after the other, as the API server does.
func (t transport) deleteCollection(request *http.Request, options json.RawMessage) message {
	listed := t.checker.lines.ask(map[string]any{"method": http.MethodGet, "path": request.URL.RequestURI(), "live": true})
	if listed.Code != http.StatusOK {
		return listed
	}
	var list metav1.PartialObjectMetadataList
	must(json.Unmarshal(listed.Body, &list))
	for _, item := range list.Items {
		answer := t.checker.lines.ask(map[string]any{"method": http.MethodDelete, "path": request.URL.Path + "/" + item.Name, "body": options})
		if answer.Code != http.StatusOK && answer.Code != http.StatusNotFound {
			return answer
		}
	}
	return listed
}

func bodyOf(request *http.Request) json.RawMessage {
	if request.Body == nil {
		return nil
	}
	defer request.Body.Close()
	body, err := io.ReadAll(request.Body)
	must(err)
	switch {
	case len(body) == 0:
		return nil
	case request.Header.Get("Content-Type") == runtime.ContentTypeProtobuf:
		object, _, err := builtin.Codecs.UniversalDeserializer().Decode(body, nil, nil)
		must(err)
		return toJSON(object)
	case !json.Valid(body):
		body, err = yaml.YAMLToJSON(body)
		must(err)
	}
	return body
}

func (c *Checker) discover(path string) message {
	found := func(body any) message { return message{Code: http.StatusOK, Body: toJSON(body)} }
	switch path {
	case "/version":
		return found(c.version)
	case "/api":
		return found(metav1.APIVersions{Versions: []string{"v1"}})
	case "/apis":
		var groups []metav1.APIGroup
		for _, one := range c.groupVersions() {
			version := metav1.GroupVersionForDiscovery{GroupVersion: one.String(), Version: one.Version}
			if at := slices.IndexFunc(groups, func(group metav1.APIGroup) bool { return group.Name == one.Group }); at >= 0 {
				groups[at].Versions = append(groups[at].Versions, version)
			} else if one.Group != "" {
				groups = append(groups, metav1.APIGroup{Name: one.Group, PreferredVersion: version, Versions: []metav1.GroupVersionForDiscovery{version}})
			}
		}
		return found(metav1.APIGroupList{Groups: groups})
	}
	list := metav1.APIResourceList{GroupVersion: strings.SplitN(path, "/", 3)[2]}
	for _, one := range c.kinds {
		if one.APIVersion == list.GroupVersion {
			list.APIResources = append(list.APIResources, metav1.APIResource{Name: one.Resource, Kind: one.Kind, Namespaced: one.Namespaced, Verbs: one.Verbs})
		}
	}
	if list.APIResources == nil {
		return message{Code: http.StatusNotFound}
	}
	return found(list)
}

func (c *Checker) groupVersions() (versions []schema.GroupVersion) {
	for _, one := range c.kinds {
		if version := one.name().GroupVersion(); !slices.Contains(versions, version) {
			versions = append(versions, version)
		}
	}
	return versions
}

// The lines.

// seededRandom replaces crypto/rand. Kontiki gives each reconcile that draws another seed, and the same one when it repeats it.
type seededRandom struct {
	lines  *lines
	turn   sync.Mutex
	source *rand.ChaCha8
}

func (r *seededRandom) reset() {
	r.turn.Lock()
	defer r.turn.Unlock()
	r.source = nil
}

func (r *seededRandom) Read(into []byte) (int, error) {
	r.turn.Lock()
	defer r.turn.Unlock()
	if r.source == nil {
		var seed [32]byte
		binary.LittleEndian.PutUint64(seed[:], r.lines.ask(map[string]bool{"random": true}).Seed)
		r.source = rand.NewChaCha8(seed)
	}
	return r.source.Read(into)
}

type key struct {
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	Controller int    `json:"controller"`
}

type change struct {
	Type        string
	Object, Old json.RawMessage
}

type servedKind struct {
	APIVersion, Kind, Resource string
	Namespaced                 bool
	Verbs                      []string
}

func (k servedKind) name() schema.GroupVersionKind {
	return schema.FromAPIVersionAndKind(k.APIVersion, k.Kind)
}

// message is any line from Kontiki.
type message struct {
	Start *struct {
		Kinds, OtherVersions []servedKind
		Version              json.RawMessage
	}
	Reconcile key
	Event     *change
	// A webhook's review, without the objects, and its path.
	Request              map[string]any
	Path                 string
	Admit, Validate, Old json.RawMessage
	Code                 int
	Body                 json.RawMessage
	Seed                 uint64
	Abort                bool
}

type lines struct {
	in  *bufio.Reader
	out io.Writer
	// Ends the context of the present run, when Kontiki aborts that.
	cancel context.CancelFunc
	turn   sync.Mutex
}

// nextRun ends a run with this reply, and waits for the next. A goroutine that asks in between waits too.
func (l *lines) nextRun(reply any) (message, context.Context) {
	l.turn.Lock()
	defer l.turn.Unlock()
	l.write(reply)
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	return l.read(), ctx
}

// awaitGoroutines gives those that a run has left behind about 20 ms, without the time in which they wait for Kontiki.
func (l *lines) awaitGoroutines(before int) {
	for left := 20; left > 0 && goruntime.NumGoroutine() > before; left-- {
		time.Sleep(time.Millisecond)
		l.turn.Lock()
		l.turn.Unlock() //nolint:staticcheck // It only waits for the request under way.
	}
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
	fmt.Fprintf(l.out, "kontiki %s\n", toJSON(value))
}

func (l *lines) read() (line message) {
	text, err := l.in.ReadBytes('\n')
	if err != nil {
		os.Exit(0)
	}
	must(json.Unmarshal(text, &line))
	return line
}

func toJSON(value any) []byte {
	text, err := json.Marshal(value)
	must(err)
	return text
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
