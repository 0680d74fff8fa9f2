# Scores from 0 to 1, as the authors' repositories give them.
# A benchmark is named by its `kind`. `samples` is the size of its scored split in that release;
# `release` is given where there are several.

methods:
  mttr:
    name: MTTR (Video-Swin-T)
    citation: Botach et al., CVPR 2022
    source: https://github.com/mttr2021/MTTR
  referformer_t: &referformer
    name: ReferFormer (Video-Swin-T)
    citation: Wu et al., CVPR 2022
    source: https://github.com/wjn922/ReferFormer
  referformer_b:
    <<: *referformer
    name: ReferFormer (Video-Swin-B)
  # Its mean and overall IoU are left out: their headings seem to be swapped in the source.
  sgmg_t: &sgmg
    name: SgMg (Video-Swin-T)
    citation: Miao et al., ICCV 2023
    source: https://github.com/bo-miao/SgMg
  sgmg_b:
    <<: *sgmg
    name: SgMg (Video-Swin-B)
  lmpm:
    name: LMPM (Swin-T)
    citation: Ding et al., ICCV 2023
    source: https://github.com/henghuiding/MeViS
  samwise:
    name: SAMWISE (SAM 2 base-plus)
    citation: Cuttano et al., CVPR 2025
    source: https://github.com/ClaudiaCuttano/SAMWISE

benchmarks:
  a2d_sentences:
    name: A2D-Sentences
    split: test
    samples: 3800
    scores:
      mttr: {map_all_queries: 0.461}
      referformer_t: {map_all_queries: 0.528, mean_iou: 0.696, overall_iou: 0.776}
      referformer_b: {map_all_queries: 0.550, mean_iou: 0.703, overall_iou: 0.786}
      sgmg_t: {map_all_queries: 0.561}
      sgmg_b: {map_all_queries: 0.585}
  jhmdb_sentences:
    name: JHMDB-Sentences
    split: test
    samples: 2784
    scores:
      mttr: {map_all_queries: 0.392}
      referformer_t: {map_all_queries: 0.422, mean_iou: 0.710, overall_iou: 0.719}
      referformer_b: {map_all_queries: 0.437, mean_iou: 0.718, overall_iou: 0.730}
      sgmg_t: {map_all_queries: 0.444}
      sgmg_b: {map_all_queries: 0.450}
  refer_youtube_vos:
    name: Refer-YouTube-VOS
    split: valid
    samples: 834
    scores:
      mttr: {j_and_f: 0.5532}
      referformer_t: {j_and_f: 0.594}
      referformer_b: {j_and_f: 0.629}
      sgmg_t: {j_and_f: 0.620}
      sgmg_b: {j_and_f: 0.657}
      samwise: {j_and_f: 0.692}
  refer_davis17:
    name: Refer-DAVIS17
    split: valid
    samples: 244
    prefix: davis_unsupervised.mean.
    scores:
      referformer_b: {j_and_f: 0.611, j: 0.581, f: 0.641}
      sgmg_t: {j_and_f: 0.619}
      sgmg_b: {j_and_f: 0.633}
      samwise: {j_and_f: 0.706}
  mevis:
    name: MeViS
    release: v1
    split: valid_u
    samples: 793
    scores:
      lmpm: {j_and_f: 0.4023, j: 0.3651, f: 0.4390}
      samwise: {j_and_f: 0.571}
