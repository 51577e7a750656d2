// An operator with the shapes of published ones, for every supported version of controller-runtime. Each labelled
// ConfigMap gets Secrets from one controller, and a ServiceAccount from a second. $SHAPE adds chance or a mistake.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

var shape = os.Getenv("SHAPE")

type operator struct{ ctrl.Manager }

func main() {
	checker := NewChecker(scheme.Scheme)
	if shape == "cached" {
		checker.CacheUnstructured()
	}
	o := operator{checker.Manager()}
	o.requireCluster()
	must(o.GetFieldIndexer().IndexField(context.Background(), &corev1.Secret{}, "part", func(secret client.Object) []string {
		return []string{secret.GetLabels()["part"]}
	}))
	o.GetWebhookServer().Register("/mutate--v1-configmap", &admission.Webhook{Handler: admission.HandlerFunc(addDefaults)})
	labelled := builder.WithPredicates(predicate.NewPredicateFuncs(func(note client.Object) bool { return note.GetLabels()["note"] != "" }))
	hears := builder.WithPredicates(predicate.NewPredicateFuncs(func(client.Object) bool { return shape != "deaf" }))
	must(ctrl.NewControllerManagedBy(o).Named("secrets").For(&corev1.ConfigMap{}, labelled).Owns(&corev1.Secret{}).Complete(o.forNote(o.createSecrets)))
	must(ctrl.NewControllerManagedBy(o).Named("accounts").For(&corev1.ConfigMap{}, labelled).Owns(&corev1.ServiceAccount{}, hears).Complete(o.forNote(o.createAccount)))
	own, err := cache.New(o.GetConfig(), cache.Options{Scheme: o.GetScheme(), Mapper: o.GetRESTMapper()})
	must(err)
	must(o.Add(own))
	must(ctrl.NewControllerManagedBy(o).Named("reader").For(&corev1.ConfigMap{}, labelled).Complete(&reader{own}))
	if shape == "unstructured" {
		must(ctrl.NewControllerManagedBy(o).Named("lister").For(&corev1.ConfigMap{}, labelled).Complete(o.listByIndex()))
	}
	must(o.Start(context.Background()))
}

// reader has a cache of its own, beside the manager's.
type reader struct{ cache client.Reader }

func (r *reader) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	return ctrl.Result{}, client.IgnoreNotFound(r.cache.Get(ctx, request.NamespacedName, &corev1.ConfigMap{}))
}

func (o operator) listByIndex() reconcile.Func {
	account := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "ServiceAccount"}}
	must(o.GetFieldIndexer().IndexField(context.Background(), account, "note", func(one client.Object) []string {
		return []string{one.GetName()}
	}))
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		list := &unstructured.UnstructuredList{Object: map[string]any{"apiVersion": "v1", "kind": "ServiceAccountList"}}
		return ctrl.Result{}, o.GetClient().List(ctx, list, client.MatchingFields{"note": request.Name})
	}
}

func (o operator) requireCluster() {
	clientset := kubernetes.NewForConfigOrDie(o.GetConfig())
	_, err := clientset.ServerVersion()
	must(err)
	_, _, err = clientset.ServerGroupsAndResources()
	must(err)
	must(o.GetAPIReader().Get(context.Background(), client.ObjectKey{Name: "kube-system"}, &corev1.Namespace{}))
}

func addDefaults(context.Context, admission.Request) admission.Response {
	return admission.PatchResponseFromRaw([]byte(`{}`), []byte(`{"data": {"left": "", "right": ""}}`))
}

func (o operator) forNote(act func(context.Context, *corev1.ConfigMap) error) reconcile.Func {
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		var note corev1.ConfigMap
		if err := o.GetClient().Get(ctx, request.NamespacedName, &note); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		if len(note.Data) == 0 && shape != "forgetful" {
			return ctrl.Result{}, fmt.Errorf("%s has no defaults", note.Name)
		}
		return ctrl.Result{}, act(ctx, &note)
	}
}

func (o operator) createSecrets(ctx context.Context, note *corev1.ConfigMap) error {
	if shape == "forgetful" {
		// It takes the first Secret for proof of both.
		if err := o.GetAPIReader().Get(ctx, client.ObjectKey{Namespace: note.Namespace, Name: "left"}, &corev1.Secret{}); err == nil {
			return nil
		}
		if err := o.createSecret(ctx, note, "left", "left"); err != nil {
			return err
		}
		return o.createSecret(ctx, note, "right", "right")
	}
	if shape == "unstructured" || shape == "cached" {
		return o.createUnlessListed(ctx, note)
	}
	if shape != "chance" {
		return o.createSecret(ctx, note, "left", "left")
	}
	var creates []func() error
	for part := range note.Data {
		name := fmt.Sprintf("%s-%d", part, time.Now().UnixMilli())
		creates = append(creates, func() error { return o.createSecret(ctx, note, part, name) })
	}
	return errors.AggregateGoroutines(creates...)
}

// createUnlessListed makes a second Secret if its list comes from a cache.
func (o operator) createUnlessListed(ctx context.Context, note *corev1.ConfigMap) error {
	found := &unstructured.UnstructuredList{Object: map[string]any{"apiVersion": "v1", "kind": "SecretList"}}
	if err := o.GetClient().List(ctx, found, client.InNamespace(note.Namespace)); err != nil || len(found.Items) > 0 {
		return err
	}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: note.Namespace, GenerateName: "left-"}}
	must(ctrl.SetControllerReference(note, secret, o.GetScheme()))
	return o.GetClient().Create(ctx, secret)
}

func (o operator) createSecret(ctx context.Context, note *corev1.ConfigMap, part, name string) error {
	var found corev1.SecretList
	if err := o.GetClient().List(ctx, &found, client.MatchingFields{"part": part}); err != nil || len(found.Items) > 0 {
		return err
	}
	if err := o.GetAPIReader().List(ctx, &found, client.MatchingLabels{"part": part}); err != nil || len(found.Items) > 0 {
		return err
	}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: note.Namespace, Name: name, Labels: map[string]string{"part": part}}}
	must(ctrl.SetControllerReference(note, secret, o.GetScheme()))
	o.GetEventRecorderFor("notes").Event(note, "Normal", "Creating", name)
	return o.GetClient().Create(ctx, secret)
}

// createAccount loads a kubeconfig by itself, as some operators do.
func (o operator) createAccount(ctx context.Context, note *corev1.ConfigMap) error {
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: note.Namespace, Name: note.Name}}
	must(ctrl.SetControllerReference(note, account, o.GetScheme()))
	_, err := kubernetes.NewForConfigOrDie(ctrl.GetConfigOrDie()).CoreV1().ServiceAccounts(note.Namespace).Create(ctx, account, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}
