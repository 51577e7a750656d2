"""Lets `kontiki lab run` call a reconcile function. This is the whole protocol for a reconciler without watches of its own."""
import json
import sys


class ApiError(Exception):
    def __init__(self, status):
        super().__init__(status['message'])
        self.code = status['code']


def exchange(message):
    if message is not None:
        print('kontiki', json.dumps(message), flush=True)
    line = sys.stdin.readline()
    return json.loads(line) if line else sys.exit()


def call(method, path, body=None, **more):
    """Sends one request of the Kubernetes API. A GET reads a cache, unless `live` is true."""
    answer = exchange({'method': method, 'path': path, 'body': body, **more})
    if 'abort' in answer:
        raise InterruptedError
    if answer['code'] >= 400:
        raise ApiError(answer['body'])
    return answer['body']


def find(path):
    try:
        return call('GET', path)
    except ApiError as error:
        if error.code != 404:
            raise


def serve(reconcile, kind, owns=()):
    exchange(None)
    asked = exchange({'for': kind, 'owns': list(owns)})
    while True:
        try:
            reconcile(**asked['reconcile'])
            done = {}
        except Exception as error:
            done = {'error': repr(error)}
        asked = exchange({'done': done})
