// Package database is a small operator. Each Database gets a Secret with a random password, a ConfigMap, and the password's
// checksum in its status. The Secret stands for data that must be gone before the Database is, so a finalizer removes it.
// $MISTAKE plants one mistake.
package database

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

const finalizer = "example.com/secret"

var mistake = os.Getenv("MISTAKE")

type Reconciler struct {
	client.Client
	APIReader client.Reader
}

func (r *Reconciler) SetupWithManager(manager ctrl.Manager) error {
	return ctrl.NewControllerManagedBy(manager).For(&Database{}).Owns(&corev1.ConfigMap{}).Complete(r)
}

func (r *Reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	err := r.reconcile(ctx, request.NamespacedName)
	// A write that failed may have been applied all the same, so only another look tells what is left to do.
	if mistake == "gives-up" && apierrors.IsTimeout(err) {
		err = nil
	}
	return ctrl.Result{}, err
}

func (r *Reconciler) reconcile(ctx context.Context, key client.ObjectKey) error {
	// A cache may be behind, and then shows an object that another of the same name has replaced.
	reader := r.APIReader
	if mistake == "trusts-cache" {
		reader = r.Client
	}
	database := &Database{}
	if err := reader.Get(ctx, key, database); err != nil {
		if apierrors.IsNotFound(err) && mistake == "no-finalizer" {
			err = r.deleteSecret(ctx, key)
		}
		return client.IgnoreNotFound(err)
	}
	if database.DeletionTimestamp != nil {
		if err := r.deleteSecret(ctx, key); client.IgnoreNotFound(err) != nil {
			return err
		}
		controllerutil.RemoveFinalizer(database, finalizer)
		return client.IgnoreNotFound(r.Update(ctx, database))
	}
	if mistake != "no-finalizer" && controllerutil.AddFinalizer(database, finalizer) {
		return r.Update(ctx, database)
	}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}
	err := r.APIReader.Get(ctx, key, secret)
	if err := requireOwner(secret, database); err != nil {
		return err
	}
	if err == nil && mistake == "checks-only-secret" {
		return nil
	}
	if apierrors.IsNotFound(err) {
		err = r.createSecret(ctx, secret, database)
	}
	if err != nil {
		return err
	}
	if err := r.ensureConfigMap(ctx, database); err != nil {
		return err
	}
	checksum := fmt.Sprintf("%x", sha256.Sum256([]byte(base64.StdEncoding.EncodeToString(secret.Data["password"]))))
	if database.Status.Checksum == checksum {
		return nil
	}
	database.Status.Checksum = checksum
	return r.Status().Update(ctx, database)
}

func (r *Reconciler) createSecret(ctx context.Context, secret *corev1.Secret, database *Database) error {
	secret.Data = map[string][]byte{"password": []byte(rand.Text())}
	// The create of a former instance may arrive after the finalizer has run. Then only the garbage collector can remove it.
	if mistake != "no-finalizer" {
		if err := ctrl.SetControllerReference(database, secret, r.Scheme()); err != nil {
			return err
		}
	}
	// A create fails when another instance was first. An apply replaces its password.
	if mistake == "overwrites-secret" {
		secret.APIVersion, secret.Kind = "v1", "Secret"
		return r.Patch(ctx, secret, client.Apply, client.FieldOwner("operator"))
	}
	return r.Create(ctx, secret)
}

// deleteSecret names the uid, because the request of a former instance may arrive when another Secret has the name.
func (r *Reconciler) deleteSecret(ctx context.Context, key client.ObjectKey) error {
	secret := &corev1.Secret{}
	if err := r.APIReader.Get(ctx, key, secret); err != nil {
		return err
	}
	return r.Delete(ctx, secret, client.Preconditions{UID: &secret.UID})
}

func (r *Reconciler) ensureConfigMap(ctx context.Context, database *Database) error {
	labels := map[string]string{"database": database.Name}
	var found corev1.ConfigMapList
	if err := r.APIReader.List(ctx, &found, client.InNamespace(database.Namespace), client.MatchingLabels(labels)); err != nil {
		return err
	}
	if len(found.Items) > 0 {
		return requireOwner(&found.Items[0], database)
	}
	settings := &corev1.ConfigMap{Data: map[string]string{"engine": database.Spec.Engine}}
	settings.Namespace, settings.Name, settings.Labels = database.Namespace, database.Name, labels
	// Two instances may both find none. With a fixed name only one of them can create it.
	if mistake == "generates-name" {
		settings.Name, settings.GenerateName = "", database.Name+"-"
	}
	if err := ctrl.SetControllerReference(database, settings, r.Scheme()); err != nil {
		return err
	}
	return r.Create(ctx, settings)
}

// requireOwner fails while the garbage collector has yet to remove what a deleted Database of the same name has left.
func requireOwner(object client.Object, database *Database) error {
	if owner := metav1.GetControllerOf(object); owner != nil && owner.UID != database.UID {
		return fmt.Errorf("%s belongs to a deleted Database", object.GetName())
	}
	return nil
}
