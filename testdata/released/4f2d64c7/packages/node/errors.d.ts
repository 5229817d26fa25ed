/** The cluster cannot be started or reached, a request failed, or a search has no verdict. */
export declare class HighwaterError extends Error {
    name: string;
}
/** The control API rejected a request, a wait timed out, or an expectation failed. */
export declare class ControlError extends HighwaterError {
    /** The HTTP status of the response. */
    readonly status: number;
    name: string;
    constructor(message: string, 
    /** The HTTP status of the response. */
    status: number);
}
