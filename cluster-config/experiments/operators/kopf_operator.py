"""The operator of operator.ts, written with kopf (pip install kopf). $MISTAKE plants one mistake."""
import base64
import hashlib
import os
import secrets
import ssl
import time

import aiohttp
import kopf

MISTAKE = os.environ.get('MISTAKE')
DATABASES = '/apis/example.com/v1/namespaces/default/databases'
SECRETS = '/api/v1/namespaces/default/secrets'
CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'
HANDLED = 'kopf.zalando.org/last-handled-configuration'
TOUCHED = 'kopf.zalando.org/touch-dummy'
MERGE = 'application/merge-patch+json'
# A write that failed may have been applied all the same, so only another look tells what is left to do.
ERRORS = kopf.ErrorsMode.PERMANENT if MISTAKE == 'gives-up' else kopf.ErrorsMode.TEMPORARY


@kopf.on.startup()
async def connect(settings, **_):
    global session
    settings.posting.enabled = False
    settings.background.instant_exit_timeout = 1
    login = kopf.login_with_kubeconfig(settings=settings)
    tls = ssl.create_default_context(cadata=base64.b64decode(login.ca_data).decode())
    headers = {'Authorization': f'Bearer {login.token}'}
    session = aiohttp.ClientSession(login.server, headers=headers, connector=aiohttp.TCPConnector(ssl=tls))


async def ask(method, path, body=None, content_type='application/json'):
    """None when the object does not exist, or when a create comes too late."""
    async with session.request(method, path, json=body, headers={'Content-Type': content_type}) as answer:
        if answer.status in (404, 409):
            return None
        answer.raise_for_status()
        return await answer.json()


async def is_current(name, uid):
    """A watch may be behind, and then shows an object that another of the same name has replaced."""
    if MISTAKE == 'trusts-cache':
        return True
    database = await ask('GET', f'{DATABASES}/{name}')
    return database is not None and database['metadata']['uid'] == uid


@kopf.on.create('example.com', 'databases', errors=ERRORS, backoff=0.1)
async def create(name, uid, spec, **_):
    if not await is_current(name, uid):
        return
    secret = await ask('GET', f'{SECRETS}/{name}')
    if secret and MISTAKE == 'checks-only-secret':
        return
    secret = secret or await create_secret(name)
    await ensure_config_map(name, uid, spec)
    status = {'checksum': hashlib.sha256(secret['data']['password'].encode()).hexdigest()}
    # Not through `patch.status`: kopf marks the object as handled first, and a crash in between would lose the status.
    await ask('PATCH', f'{DATABASES}/{name}/status', {'metadata': {'uid': uid}, 'status': status}, MERGE)


async def create_secret(name):
    password = base64.b64encode(secrets.token_bytes()).decode()
    secret = {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': name}, 'data': {'password': password}}
    # A create fails when another instance was first. An apply replaces its password.
    if MISTAKE == 'overwrites-secret':
        return await ask('PATCH', f'{SECRETS}/{name}?fieldManager=operator', secret, 'application/apply-patch+yaml')
    return await ask('POST', SECRETS, secret) or await ask('GET', f'{SECRETS}/{name}')


async def ensure_config_map(name, uid, spec):
    if (await ask('GET', f'{CONFIG_MAPS}?labelSelector=database={name}'))['items']:
        return
    owner = {'apiVersion': 'example.com/v1', 'kind': 'Database', 'name': name, 'uid': uid}
    # Two instances may both find none. With a fixed name only one of them can create it.
    naming = {'generateName': f'{name}-'} if MISTAKE == 'generates-name' else {'name': name}
    metadata = {**naming, 'labels': {'database': name}, 'ownerReferences': [owner]}
    await ask('POST', CONFIG_MAPS, {'metadata': metadata, 'data': dict(spec)})


if MISTAKE == 'no-finalizer':

    @kopf.on.event('example.com', 'databases')
    async def delete_afterwards(type, name, **_):
        if type == 'DELETED':
            await ask('DELETE', f'{SECRETS}/{name}')

else:
    # For this handler kopf adds a finalizer.
    @kopf.on.delete('example.com', 'databases', errors=ERRORS, backoff=0.1)
    async def delete(name, uid, **_):
        if await is_current(name, uid):
            await ask('DELETE', f'{SECRETS}/{name}')

    # When the answer to the patch that adds the finalizer is lost, kopf 1.45 calls no handler until the object changes again.
    @kopf.timer('example.com', 'databases', idle=3, interval=3)
    async def wake(annotations, patch, **_):
        if HANDLED not in annotations:
            patch.metadata.annotations[TOUCHED] = str(time.time())
        elif TOUCHED in annotations:
            patch.metadata.annotations[TOUCHED] = None
