"""A small operator with kopf: each Website gets a Deployment, and reports its ready replicas."""
import kopf
import kubernetes

kubernetes.config.load_kube_config()


@kopf.on.create('example.com', 'websites')
def deploy(namespace, name, spec, **_):
    labels = {'website': name}
    pod = {'metadata': {'labels': labels}, 'spec': {'containers': [{'name': 'web', 'image': spec['image']}]}}
    deployment = {
        'metadata': {'name': name, 'labels': labels},
        'spec': {'replicas': spec['replicas'], 'selector': {'matchLabels': labels}, 'template': pod},
    }
    kopf.append_owner_reference(deployment)
    kubernetes.client.AppsV1Api().create_namespaced_deployment(namespace, deployment)


@kopf.on.event('apps', 'deployments', labels={'website': kopf.PRESENT})
def report(type, namespace, name, status, **_):
    if type == 'DELETED':
        return
    ready = {'status': {'readyReplicas': status.get('readyReplicas', 0)}}
    kubernetes.client.CustomObjectsApi().patch_namespaced_custom_object_status(
        'example.com', 'v1', namespace, 'websites', name, ready
    )
