package website

import (
	"context"
	"errors"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// Setup adds the controller and its webhooks to a manager.
func Setup(manager ctrl.Manager) error {
	return errors.Join(
		ctrl.NewControllerManagedBy(manager).For(&Website{}).Owns(&appsv1.Deployment{}).Complete(reconciler{manager.GetClient()}),
		ctrl.NewWebhookManagedBy(manager, &Website{}).WithDefaulter(webhooks{}).WithValidator(webhooks{}).Complete(),
	)
}

type reconciler struct{ client.Client }

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	site := &Website{}
	if err := r.Get(ctx, request.NamespacedName, site); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	deployment := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: site.Namespace, Name: site.Name}}
	_, err := ctrl.CreateOrUpdate(ctx, r, deployment, func() error {
		labels := map[string]string{"website": site.Name}
		pod := &deployment.Spec.Template
		if len(pod.Spec.Containers) == 0 {
			pod.Spec.Containers = []corev1.Container{{Name: "web"}}
		}
		pod.Spec.Containers[0].Image = site.Spec.Image
		pod.Labels = labels
		deployment.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
		deployment.Spec.Replicas = &site.Spec.Replicas
		return ctrl.SetControllerReference(site, deployment, r.Scheme())
	})
	if err != nil || site.Status.ReadyReplicas == deployment.Status.ReadyReplicas {
		return ctrl.Result{}, err
	}
	site.Status.ReadyReplicas = deployment.Status.ReadyReplicas
	return ctrl.Result{}, r.Status().Update(ctx, site)
}

type webhooks struct{}

func (webhooks) Default(_ context.Context, site *Website) error {
	if site.Spec.Replicas == 0 {
		site.Spec.Replicas = 2
	}
	return nil
}

func (webhooks) ValidateCreate(_ context.Context, site *Website) (admission.Warnings, error) {
	if site.Spec.Image == "" {
		return nil, errors.New("spec.image is required")
	}
	return nil, nil
}

func (w webhooks) ValidateUpdate(ctx context.Context, _, site *Website) (admission.Warnings, error) {
	return w.ValidateCreate(ctx, site)
}

func (webhooks) ValidateDelete(context.Context, *Website) (admission.Warnings, error) {
	return nil, nil
}
