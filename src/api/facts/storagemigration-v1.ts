/** Types of io.k8s.api.storagemigration.v1. The notation is in facts.ts. */
export const storagemigrationV1TypeTable = `
StorageVersionMigration +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:StorageVersionMigrationSpec#2?&
  status:StorageVersionMigrationStatus#3?&
StorageVersionMigrationList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]StorageVersionMigration#2
StorageVersionMigrationSpec resource:meta-v1.GroupResource#1&
StorageVersionMigrationStatus conditions:[]meta-v1.Condition#1?@map(type)^merge:type resourceVersion:string#2?
`;
