/** Every failure that a port declares is produced by its real driver, and by the simulator. */
import { failuresContract } from './contracts/failures.ts';
import { cryptoFailures } from './failures/crypto.ts';
import { datagramFailures } from './failures/datagrams.ts';
import { dataplaneFailures } from './failures/dataplane.ts';
import { diskFailures } from './failures/disk.ts';
import { httpFailures } from './failures/http.ts';
import { peerFailures } from './failures/peers.ts';
import { runtimeFailures } from './failures/runtime.ts';
import { transportFailures } from './failures/transport.ts';
import { volumeDiskFailures } from './failures/volume-disk.ts';
import { volumeNetworkFailures } from './failures/volume-network.ts';

failuresContract(diskFailures);
failuresContract(volumeDiskFailures);
failuresContract(volumeNetworkFailures);
failuresContract(transportFailures);
failuresContract(peerFailures);
failuresContract(httpFailures);
failuresContract(datagramFailures);
failuresContract(cryptoFailures);
failuresContract(runtimeFailures);
failuresContract(dataplaneFailures);
