// An ordinary envtest suite. Nothing in it knows Kontiki.
package website

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

const patience = 20 * time.Second

var cluster client.Client

func TestMain(m *testing.M) {
	ctrl.SetLogger(logr.Discard())
	AddToScheme(scheme.Scheme)
	environment := &envtest.Environment{
		CRDDirectoryPaths:     []string{"../crds"},
		WebhookInstallOptions: envtest.WebhookInstallOptions{Paths: []string{"webhooks.yaml"}},
	}
	config, err := environment.Start()
	must(err)
	serving := environment.WebhookInstallOptions
	server := webhook.NewServer(webhook.Options{
		Host: serving.LocalServingHost, Port: serving.LocalServingPort, CertDir: serving.LocalServingCertDir,
	})
	manager, err := ctrl.NewManager(config, ctrl.Options{WebhookServer: server, Metrics: metrics.Options{BindAddress: "0"}})
	must(err)
	must(Setup(manager))
	ctx, stop := context.WithCancel(context.Background())
	go func() { must(manager.Start(ctx)) }()
	must(poll(func() bool { return server.StartedChecker()(nil) == nil }))
	cluster, err = client.New(config, client.Options{})
	must(err)
	code := m.Run()
	stop()
	must(environment.Stop())
	os.Exit(code)
}

func TestWebsiteGetsDeploymentWithDefaultedReplicas(t *testing.T) {
	_, deployment := deployed(t)
	if replicas := *deployment.Spec.Replicas; replicas != 2 {
		t.Fatalf("the Deployment has %d replicas, want 2", replicas)
	}
}

func TestWebhookRefusesWebsiteWithoutImage(t *testing.T) {
	err := cluster.Create(t.Context(), &Website{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "empty"}})
	if err == nil || !strings.Contains(err.Error(), "spec.image is required") {
		t.Fatalf("the answer is %v, want the webhook's refusal", err)
	}
}

func TestWebsiteBecomesReady(t *testing.T) {
	site, _ := deployed(t)
	check(t, poll(func() bool { return reload(site) == nil && site.Status.ReadyReplicas == 2 }))
}

func TestDeploymentIsRemovedWithItsWebsite(t *testing.T) {
	site, deployment := deployed(t)
	check(t, cluster.Delete(t.Context(), site))
	check(t, poll(func() bool { return apierrors.IsNotFound(reload(deployment)) }))
}

func TestNamespaceIsRemovedWithItsWebsite(t *testing.T) {
	site, _ := deployed(t)
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: site.Namespace}}
	check(t, cluster.Delete(t.Context(), namespace))
	check(t, poll(func() bool { return apierrors.IsNotFound(reload(namespace)) }))
}

// deployed creates a Website in a new namespace, and waits for its Deployment.
func deployed(t *testing.T) (*Website, *appsv1.Deployment) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}}
	check(t, cluster.Create(t.Context(), namespace))
	name := metav1.ObjectMeta{Namespace: namespace.Name, Name: "shop"}
	site := &Website{ObjectMeta: name, Spec: Spec{Image: "nginx"}}
	check(t, cluster.Create(t.Context(), site))
	deployment := &appsv1.Deployment{ObjectMeta: name}
	check(t, poll(func() bool { return reload(deployment) == nil }))
	return site, deployment
}

func reload(object client.Object) error {
	return cluster.Get(context.Background(), client.ObjectKeyFromObject(object), object)
}

func poll(isDone func() bool) error {
	return wait.PollUntilContextTimeout(context.Background(), 50*time.Millisecond, patience, true,
		func(context.Context) (bool, error) { return isDone(), nil })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
