// The errors that this package throws.

/** The cluster cannot be started or reached, a request failed, or a search has no verdict. */
export class HighwaterError extends Error {
  override name = "HighwaterError";
}

/** The control API rejected a request, a wait timed out, or an expectation failed. */
export class ControlError extends HighwaterError {
  override name = "ControlError";

  constructor(
    message: string,
    /** The HTTP status of the response. */
    readonly status: number,
  ) {
    super(message);
  }
}
