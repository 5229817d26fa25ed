export declare class HighwaterError extends Error {
    name: string;
}
export declare class ControlError extends HighwaterError {
    readonly status: number;
    name: string;
    constructor(message: string, status: number);
}
