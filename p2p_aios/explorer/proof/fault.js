/** A proof that does not hold. `code` is that of the Python client: see docs/reference/errors.md. */
export class ProofFault extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}
