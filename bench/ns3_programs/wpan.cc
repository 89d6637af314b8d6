// One acknowledged frame a reading, over 802.15.4 with unslotted CSMA/CA. There is no IP layer.
#include "range.h"

#include "ns3/lr-wpan-net-device.h"
#include "ns3/propagation-delay-model.h"
#include "ns3/single-model-spectrum-channel.h"

#include <deque>

Mac16Address
AddressOf(uint32_t node)
{
    const uint8_t octets[] = {uint8_t((node + 1) >> 8), uint8_t(node + 1)};
    Mac16Address address;
    address.CopyFrom(octets);
    return address;
}

class Mote
{
  public:
    Mote(Readings& readings, Ptr<Node> node, Ptr<SpectrumChannel> channel)
        : m_readings(readings),
          m_node(node->GetId())
    {
        m_radio->SetAddress(AddressOf(m_node));
        m_radio->SetChannel(channel);
        node->AddDevice(m_radio);
        Ptr<LrWpanPhy> phy = m_radio->GetPhy();
        phy->SetMobility(node->GetObject<MobilityModel>());
        phy->TraceConnectWithoutContext("PhyTxBegin", MakeCallback(&Mote::OnTransmission, this));
        m_radio->GetMac()->SetMcpsDataIndicationCallback(MakeCallback(&Mote::OnFrame, this));
        if (m_node != 0)
        {
            readings.StartSensor(m_node, [this](Ptr<Packet> reading) { Send(reading); });
        }
    }

  private:
    void Send(Ptr<Packet> reading)
    {
        McpsDataRequestParams request;
        request.m_dstAddr = AddressOf(m_readings.NextHop(m_node));
        request.m_txOptions = TX_OPTION_ACK;
        m_radio->GetMac()->McpsDataRequest(request, reading);
    }

    void OnFrame(McpsDataIndicationParams, Ptr<Packet> reading)
    {
        if (m_node == 0)
        {
            m_readings.Arrive(reading);
        }
        else if (Readings::NumberOf(reading) != m_forwarded) // A lost acknowledgement causes a copy.
        {
            m_forwarded = Readings::NumberOf(reading);
            const Time acknowledged = MicroSeconds(600);
            Simulator::Schedule(acknowledged, &Mote::Send, this, reading->Copy());
        }
    }

    void OnTransmission(Ptr<const Packet> frame)
    {
        m_readings.frames += frame->GetSize() > m_readings.bytes;
    }

    Readings& m_readings;
    uint32_t m_node;
    uint32_t m_forwarded = UINT32_MAX;
    Ptr<LrWpanNetDevice> m_radio = CreateObject<LrWpanNetDevice>();
};

int
main(int argc, char** argv)
{
    Readings readings(argc, argv);
    NodeContainer nodes(readings.birdhouses + 1);
    auto channel = CreateObject<SingleModelSpectrumChannel>();
    channel->AddPropagationLossModel(RangeOf(readings, nodes));
    channel->SetPropagationDelayModel(CreateObject<ConstantSpeedPropagationDelayModel>());
    std::deque<Mote> motes;
    for (uint32_t node = 0; node < nodes.GetN(); node++)
    {
        motes.emplace_back(readings, nodes.Get(node), channel);
    }
    readings.Run();
}
