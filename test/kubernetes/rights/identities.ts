/** The identities that send the requests, and the names of the objects that a run creates. */

export interface Identity {
  user: string;
  groups: string[];
}

export const RUN = `rights-${Date.now().toString(36)}`;
export const OWN = `${RUN}-own`;
export const OTHER = `${RUN}-other`;
export const BASELINE = `${RUN}-baseline`;
export const RESTRICTED = `${RUN}-restricted`;
export const NODE = `${RUN}-x`;
export const NEIGHBOUR = `${RUN}-y`;
export const NEWCOMER = `${RUN}-z`;
export const CUSTOM_GROUP = `${RUN}.example.com`;
export const RBAC = 'rbac.authorization.k8s.io';

export const person = (name: string) => ({ user: `${RUN}-${name}`, groups: ['system:authenticated'] });
export const machine = (name: string) => ({
  user: `system:node:${name}`,
  groups: ['system:nodes', 'system:authenticated'],
});
export const ANONYMOUS = { user: 'system:anonymous', groups: ['system:unauthenticated'] };

/** The identities under test. `view`, `edit` and `admin` are bound to their role in the namespace OWN. */
export const IDENTITIES = {
  anonymous: ANONYMOUS,
  'without rights': person('nobody'),
  'default account': {
    user: `system:serviceaccount:${OWN}:default`,
    groups: ['system:serviceaccounts', `system:serviceaccounts:${OWN}`, 'system:authenticated'],
  },
  view: person('view'),
  edit: person('edit'),
  admin: person('admin'),
  node: machine(NODE),
};
