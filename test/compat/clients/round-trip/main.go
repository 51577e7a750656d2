// Writes an object of each built-in kind with Kubernetes' own Go types, as JSON and as protobuf, and reads it back: what
// was sent is there, and what is sent back unchanged stays as it is. Started by ../round-trip.ts.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"

	admissionregistration "k8s.io/api/admissionregistration/v1"
	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batch "k8s.io/api/batch/v1"
	certificates "k8s.io/api/certificates/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	events "k8s.io/api/events/v1"
	flowcontrol "k8s.io/api/flowcontrol/v1"
	networking "k8s.io/api/networking/v1"
	node "k8s.io/api/node/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	resource "k8s.io/api/resource/v1"
	scheduling "k8s.io/api/scheduling/v1"
	storage "k8s.io/api/storage/v1"
	storagemigration "k8s.io/api/storagemigration/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	aggregator "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

type example struct {
	Resource   string
	Namespaced bool
	Object     json.RawMessage
}

// Only what is needed: the scheme of client-go knows all old versions too, which take minutes to build.
var groups = []func(*runtime.Scheme) error{
	admissionregistration.AddToScheme,
	apps.AddToScheme,
	autoscalingv2.AddToScheme,
	autoscaling.AddToScheme,
	batch.AddToScheme,
	certificates.AddToScheme,
	coordination.AddToScheme,
	core.AddToScheme,
	discovery.AddToScheme,
	events.AddToScheme,
	flowcontrol.AddToScheme,
	networking.AddToScheme,
	node.AddToScheme,
	policy.AddToScheme,
	rbac.AddToScheme,
	resource.AddToScheme,
	scheduling.AddToScheme,
	storage.AddToScheme,
	storagemigration.AddToScheme,
	apiextensions.AddToScheme,
	aggregator.AddToScheme,
}

var types = runtime.NewScheme()
var codecs = serializer.NewCodecFactory(types)

func main() {
	for _, add := range groups {
		must(add(types))
	}
	metav1.AddToGroupVersion(types, schema.GroupVersion{Version: "v1"})
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	must(err)
	var examples []example
	must(json.NewDecoder(os.Stdin).Decode(&examples))
	failed, count := 0, 0
	for _, contentType := range []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf} {
		for _, one := range examples {
			// Definitions have no form in protobuf.
			if contentType == runtime.ContentTypeProtobuf && strings.HasPrefix(one.Resource, "customresource") {
				continue
			}
			count++
			name, err := roundTrip(config, contentType, one)
			if err != nil {
				failed++
				fmt.Printf("WRONG %s as %s: %v\n", name, contentType, err)
			} else {
				fmt.Printf("equal %s as %s\n", name, contentType)
			}
		}
	}
	if failed > 0 {
		fmt.Printf("%d of %d are not what was written\n", failed, count)
		os.Exit(1)
	}
}

func roundTrip(config *rest.Config, contentType string, one example) (string, error) {
	sent, gvk, err := codecs.UniversalDeserializer().Decode(one.Object, nil, nil)
	if err != nil {
		return one.Resource, err
	}
	name := gvk.GroupVersion().String() + " " + gvk.Kind
	own := rest.CopyConfig(config)
	version := gvk.GroupVersion()
	own.GroupVersion = &version
	own.APIPath = "/apis"
	if gvk.Group == "" {
		own.APIPath = "/api"
	}
	own.ContentType = contentType
	own.AcceptContentTypes = contentType + "," + runtime.ContentTypeJSON
	own.NegotiatedSerializer = codecs.WithoutConversion()
	client, err := rest.RESTClientFor(own)
	if err != nil {
		return name, err
	}
	ctx := context.Background()
	accessor, err := meta.Accessor(sent)
	if err != nil {
		return name, err
	}
	// Whoever deletes leaves some for the garbage collector.
	if contentType == runtime.ContentTypeProtobuf && accessor.GetName() == "round-trip" {
		accessor.SetName("round-trip-2")
	}
	sent.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	at := func(request *rest.Request) *rest.Request {
		return request.NamespaceIfScoped("default", one.Namespaced).Resource(one.Resource)
	}
	empty := func() runtime.Object { object, _ := types.New(*gvk); return object }
	made, read, kept := empty(), empty(), empty()
	if err := at(client.Post()).Body(sent).Do(ctx).Into(made); err != nil {
		return name, fmt.Errorf("create: %w", err)
	}
	defer at(client.Delete()).Name(accessor.GetName()).Do(ctx)
	if err := at(client.Get()).Name(accessor.GetName()).Do(ctx).Into(read); err != nil {
		return name, fmt.Errorf("get: %w", err)
	}
	if problem := missing("", plain(sent), plain(read)); problem != "" {
		return name, fmt.Errorf("sent, but not read: %s", problem)
	}
	if err := at(client.Put()).Name(accessor.GetName()).Body(read).Do(ctx).Into(kept); err != nil {
		return name, fmt.Errorf("update: %w", err)
	}
	before, _ := meta.Accessor(read)
	after, _ := meta.Accessor(kept)
	// A controller may have been faster; then the update would have been refused, or shows what it wrote.
	if before.GetResourceVersion() != after.GetResourceVersion() {
		return name, fmt.Errorf("an update without a change made version %s of %s", after.GetResourceVersion(), before.GetResourceVersion())
	}
	if !equality.Semantic.DeepEqual(read, kept) {
		return name, fmt.Errorf("an update without a change gives\n%v instead of\n%v", plain(kept), plain(read))
	}
	return name, nil
}

func plain(object runtime.Object) any {
	text, err := json.Marshal(object)
	must(err)
	var value any
	must(json.Unmarshal(text, &value))
	return value
}

// The first place where something that was sent is not there, or is something else.
func missing(path string, sent, read any) string {
	switch value := sent.(type) {
	case nil:
		return ""
	case map[string]any:
		other, _ := read.(map[string]any)
		for key, member := range value {
			if problem := missing(path+"."+key, member, other[key]); problem != "" {
				return problem
			}
		}
		return ""
	case []any:
		other, _ := read.([]any)
		if len(value) != len(other) {
			return fmt.Sprintf("%s: %v became %v", path, sent, read)
		}
		for i, member := range value {
			if problem := missing(fmt.Sprintf("%s[%d]", path, i), member, other[i]); problem != "" {
				return problem
			}
		}
		return ""
	}
	if reflect.ValueOf(sent).IsZero() || reflect.DeepEqual(sent, read) {
		return ""
	}
	return fmt.Sprintf("%s: %v became %v", path, sent, read)
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}
