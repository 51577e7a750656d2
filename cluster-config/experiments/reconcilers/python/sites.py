"""A small operator: each Site gets a Deployment with its image. MISTAKE=status-first records the image before it acts."""
import os

from kontiki import call, find, serve


def reconcile(namespace, name):
    path = f'/apis/example.com/v1/namespaces/{namespace}/sites/{name}'
    site = find(path)
    if site is None or site.get('status', {}).get('image') == site['spec']['image']:
        return
    steps = [lambda: deploy(site), lambda: call('PUT', f'{path}/status', {**site, 'status': {'image': site['spec']['image']}})]
    for step in reversed(steps) if os.environ.get('MISTAKE') == 'status-first' else steps:
        step()


def deploy(site):
    name, namespace, uid = (site['metadata'][key] for key in ('name', 'namespace', 'uid'))
    owner = {'apiVersion': 'example.com/v1', 'kind': 'Site', 'name': name, 'uid': uid, 'controller': True}
    pod = {'metadata': {'labels': {'site': name}}, 'spec': {'containers': [{'name': 'main', 'image': site['spec']['image']}]}}
    deployment = {
        'apiVersion': 'apps/v1',
        'kind': 'Deployment',
        'metadata': {'name': name, 'ownerReferences': [owner]},
        'spec': {'selector': {'matchLabels': {'site': name}}, 'template': pod},
    }
    path = f'/apis/apps/v1/namespaces/{namespace}/deployments/{name}?fieldManager=sites&force=true'
    call('PATCH', path, deployment, contentType='application/apply-patch+yaml')


serve(reconcile, {'apiVersion': 'example.com/v1', 'kind': 'Site'})
