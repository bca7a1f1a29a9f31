// A Helia node without public servers.
//
//   node helia_peer.mjs get ADDRESS CID    fetch a file through this peer, and print it
//   node helia_peer.mjs serve ADDRESS      add the file on standard input, print its CID, and serve
//                                          it to this peer until killed
//   node helia_peer.mjs guide              be a server of the DHT until killed, and print the address
import { withBitswap } from '@helia/bitswap'
import { withLibp2p } from '@helia/libp2p'
import { unixfs } from '@helia/unixfs'
import { identify } from '@libp2p/identify'
import { kadDHT, passthroughMapper } from '@libp2p/kad-dht'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createHeliaLight } from 'helia'
import { CID } from 'multiformats/cid'

const [act, address, cid] = process.argv.slice(2)
const dht = kadDHT({
  protocol: '/ipfs/kad/1.0.0',
  clientMode: act !== 'guide',
  peerInfoMapper: passthroughMapper
})
const helia = withBitswap(withLibp2p(createHeliaLight(), {
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()],
  peerDiscovery: [],
  services: { identify: identify(), ping: ping(), dht }
}))
await helia.start()
const files = unixfs(helia)
if (act === 'guide') {
  console.log(helia.libp2p.getMultiaddrs()[0].toString())
} else {
  if (act === 'serve') {
    console.log((await files.addByteStream(process.stdin)).toString())
  }
  await helia.libp2p.dial(multiaddr(address))
}
if (act === 'get') {
  for await (const piece of files.cat(CID.parse(cid), { signal: AbortSignal.timeout(60_000) })) {
    await new Promise(resolve => process.stdout.write(piece, resolve))
  }
  process.exit()
}
