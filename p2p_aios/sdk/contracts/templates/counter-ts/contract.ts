// A counter in AssemblyScript. It needs nothing of AIOS but these declarations.
@external("aios_v1", "input") declare function input(buffer: usize, capacity: u32): u32;
@external("aios_v1", "output") declare function output(data: usize, size: u32): void;
@external("aios_v1", "fail") declare function fail(text: usize, size: u32): void;
@external("aios_v1", "storage_read")
declare function storageRead(key: usize, keySize: u32, buffer: usize, capacity: u32): i32;
@external("aios_v1", "storage_write")
declare function storageWrite(key: usize, keySize: u32, data: usize, size: u32): void;
@external("aios_v1", "emit")
declare function emit(name: usize, nameSize: u32, data: usize, size: u32): void;

const COUNT = memory.data(8);
const STEP = memory.data(8);
const TEXT = memory.data(64);

// Writes a short text as UTF-8 to TEXT, and returns its size.
function encode(text: string): u32 {
  return <u32>String.UTF8.encodeUnsafe(changetype<usize>(text), text.length, TEXT);
}

export function add(): void {
  if (input(STEP, 8) != 8) fail(TEXT, encode("the argument is a u64"));
  storageRead(0, 0, COUNT, 8);
  const sum = load<u64>(COUNT) + load<u64>(STEP);
  if (sum < load<u64>(COUNT)) fail(TEXT, encode("the count would overflow"));
  store<u64>(COUNT, sum);
  storageWrite(0, 0, COUNT, 8);
  emit(TEXT, encode("Counted"), COUNT, 8);
  output(COUNT, 8);
}

export function count(): void {
  storageRead(0, 0, COUNT, 8);
  output(COUNT, 8);
}
