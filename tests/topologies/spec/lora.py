"""The reference formula for the LoRa profiles."""

from math import ceil


def lora_airtime_ms(spreading_factor: int, payload_bytes: int, *, bandwidth_khz: float = 125.0) -> float:
    """Time on air of one LoRa frame with `payload_bytes` of PHY payload (Semtech AN1200.13 §4).

    Coding rate 4/5, explicit header, checksum, preamble of 8 symbols; low data rate optimization from SF11
    on.

    >>> round(lora_airtime_ms(7, 64)), round(lora_airtime_ms(12, 64))
    (118, 2793)
    """
    symbol_ms = float(2**spreading_factor) / bandwidth_khz
    bits_a_symbol = spreading_factor - (2 if spreading_factor >= 11 else 0)
    payload_symbols = 8 + max(
        ceil((8 * payload_bytes - 4 * spreading_factor + 44) / (4 * bits_a_symbol)) * 5, 0
    )
    return (8 + 4.25 + payload_symbols) * symbol_ms
